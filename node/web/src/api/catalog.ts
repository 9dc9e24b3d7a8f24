/** What `/v1-catalog` answers (docs/reference/templates.md), and the rules for answers to a template's questions.  Pure. */
export const TEMPLATES = "/v1-catalog/templates";

export interface VersionName {
  readonly id: string;
  readonly version: string;
}

export interface Template {
  readonly id: string;
  readonly catalogId: string;
  readonly folderName: string;
  readonly name: string;
  readonly description: string;
  readonly categories: readonly string[];
  readonly maintainer: string;
  readonly license: string;
  readonly projectURL: string;
  readonly templateBase?: string;
  readonly problem: string;
  readonly defaultVersion: string;
  readonly defaultTemplateVersionId: string;
  readonly versions: readonly VersionName[];
  readonly links: { readonly icon?: string; readonly readme?: string };
}

export interface Question {
  readonly variable: string;
  readonly label: string;
  readonly description: string;
  readonly type: string;
  readonly default: string;
  readonly required?: boolean;
  readonly options?: readonly string[];
  readonly min?: number | null;
  readonly max?: number | null;
  readonly minLength?: number | null;
  readonly maxLength?: number | null;
  readonly validChars?: string;
  readonly invalidChars?: string;
  readonly generated?: boolean;
  readonly signedWith?: string | null;
}

export interface TemplateVersion extends Template, VersionName {
  readonly externalId: string;
  readonly files: Readonly<Record<string, string>>;
  readonly questions: readonly Question[];
  readonly warnings: readonly string[];
}

/** What a stack, whose id it has, was launched from and can be upgraded to. */
export interface Origin {
  readonly id: string;
  readonly templateId: string;
  readonly version: string | null;
  readonly upgrades: readonly VersionName[];
  readonly majorUpgrades: readonly VersionName[];
}

export type Answers = Readonly<Record<string, string>>;

/** Return an id as one part of a path. */
export const pathPart = (id: string): string => encodeURIComponent(id).replaceAll("%3A", ":");

/** Return the name of the secret that a sealed answer refers to. */
export const secretOf = (answer: string | undefined): string | undefined =>
  /^\$\{secret:([^}]+)\}$/.exec(answer ?? "")?.[1];

/** Return the templates that have all words, by name; those with them in their name come first. */
export function matching(all: readonly Template[], text: string): readonly Template[] {
  const parts = text.toLowerCase().split(/\s+/);
  const has = (...texts: string[]) => parts.every((part) => texts.join(" ").toLowerCase().includes(part));
  const found = all.filter((each) => has(each.name, each.folderName, each.description, ...each.categories));
  return found.sort((a, b) => Number(has(b.name)) - Number(has(a.name)) || a.name.localeCompare(b.name));
}

/** Return the first question that still needs an answer. */
export const findUnanswered = (questions: readonly Question[], answers: Answers): Question | undefined =>
  questions.find((each) => each.required && !answers[each.variable] && !each.options?.includes(""));

/** Return a generated token whose key is no longer the one that has signed it. */
export function findUnsigned(questions: readonly Question[], answers: Answers): Question | undefined {
  const same = new Set(
    questions.filter((each) => answers[each.variable] === each.default).map((each) => each.variable),
  );
  return questions.find((each) => each.signedWith && same.has(each.variable) && !same.has(each.signedWith));
}
