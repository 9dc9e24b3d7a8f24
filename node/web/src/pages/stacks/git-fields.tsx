/** The inputs for the git branch that a stack follows. */
import type { GitSource } from "../../api/types.ts";
import { isAdmin } from "../../context.ts";
import { TextField } from "../../parts/form.tsx";
import { Flag, type Pairs, PairsField } from "../../parts/inputs.tsx";
import { common } from "../../words/common.ts";
import { speak } from "../../words/index.ts";
import { fileWords } from "./stack-files.tsx";

export const gitWords = speak(
  {
    url: "Git repository",
    urlHint: "The stack follows a branch: each push is built and deployed. For an SSH URL, Corral makes a deploy key.",
    branch: "Branch",
    path: "Folder",
    domain: "Domain",
    token: "Access token",
    tokenHint: "Only for a private repository. A stored token stays until the URL changes.",
    privileges: "Allow privileges on hosts",
    privilegesHint: "Whoever can push to the branch can then administer the cluster.",
  },
  {
    url: "Git 仓库",
    urlHint: "应用栈将跟随一个分支：每次推送都会构建并部署。对于 SSH 地址，Corral 会生成部署密钥。",
    branch: "分支",
    path: "目录",
    domain: "域名",
    token: "访问令牌",
    tokenHint: "仅用于私有仓库。已保存的令牌会保留到地址改变为止。",
    privileges: "允许主机特权",
    privilegesHint: "此后任何能推送到该分支的人都可以管理整个集群。",
  },
);
const words = gitWords;

export interface GitDraft {
  readonly url: string;
  readonly branch: string;
  readonly path: string;
  readonly domain: string;
  readonly variables: Pairs;
  readonly hostPrivileges: boolean;
}

/** Return the values of the form for a source, or for a new one. */
export const gitDraftOf = (source?: GitSource): GitDraft => ({
  url: source?.url ?? "",
  branch: source?.branch ?? "",
  path: source?.path ?? "",
  domain: source?.domain ?? "",
  variables: Object.entries(source?.variables ?? {}),
  hostPrivileges: isAdmin() && !!source?.hostPrivileges,
});

/** Return the fields for the API. The token is not in the draft, which the browser stores. */
export function gitBodyOf({ url, branch, path, domain, variables, hostPrivileges }: GitDraft, password: string) {
  const named = variables.map(([name, value]) => [name.trim(), value] as const).filter(([name]) => name);
  const texts = { url: url.trim(), branch: branch.trim(), path: path.trim(), domain: domain.trim() };
  return { ...texts, variables: Object.fromEntries(named), hostPrivileges, ...(password && { password }) };
}

interface Props {
  readonly value: GitDraft;
  readonly onChange: (patch: Partial<GitDraft>) => void;
  readonly token: string;
  readonly onToken: (token: string) => void;
  readonly error: Error | null;
}

/** The URL, and the other fields once there is one. */
export function GitFields({ value, onChange, token, onToken, error }: Props) {
  const text = (name: "url" | "branch" | "path" | "domain") => ({
    label: words[name],
    name,
    error,
    value: value[name],
    onChange: (typed: string) => onChange({ [name]: typed }),
  });
  return (
    <>
      <TextField {...text("url")} hint={words.urlHint} placeholder={common.example("https://example.com/shop.git")} />
      {value.url.trim() && (
        <>
          <div class="fields">
            <TextField {...text("branch")} placeholder={common.example("main")} />
            <TextField {...text("path")} placeholder={common.example("deploy")} />
            <TextField {...text("domain")} placeholder={common.example("shop.example.com")} />
          </div>
          <TextField
            label={words.token}
            hint={words.tokenHint}
            name="password"
            type="password"
            autocomplete="new-password"
            error={error}
            value={token}
            onChange={onToken}
          />
          <PairsField
            label={fileWords.values}
            name="variables"
            error={error}
            value={value.variables}
            onChange={(variables) => onChange({ variables })}
          />
          {isAdmin() && (
            <Flag
              label={words.privileges}
              hint={words.privilegesHint}
              value={value.hostPrivileges}
              onChange={(hostPrivileges) => onChange({ hostPrivileges })}
            />
          )}
        </>
      )}
    </>
  );
}
