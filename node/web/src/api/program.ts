/** The one name under which the pages print commands.  Every installation has it, while `node` may be Node.js. */
const PROGRAM = "corral";

/** Where a command of the cluster's messages begins; node/config.py has the same rule for the command line. */
const COMMAND = /(^|\| |&& |\$\(|<\(|sudo )node(?=\s+[a-z][a-z-]*(?:[\s)]|$))/g;

/** Return a command line: `commandLine("volume ls")`. */
export const commandLine = (words: string): string => `${PROGRAM} ${words}`;

/** Return code that a message quotes, with its commands under the pages' name. */
export const withProgram = (code: string): string => code.replace(COMMAND, `$1${PROGRAM}`);
