/** Starts the pages: finds the environment and the page that the address names, and shows them in the frame. */
import { effect, signal } from "@preact/signals";
import { type ComponentType, render } from "preact";
import { isSignedOut } from "./api/client.ts";
import { defaultEnvironment, openAny, openEnvironment, projects, readMe, readProjects } from "./context.ts";
import { Problem } from "./parts/action.tsx";
import { Frame } from "./parts/frame.tsx";
import { Login } from "./parts/login.tsx";
import { go, matchPath, type PageProps, type Params, place } from "./router.ts";
import { routes } from "./routes.ts";
import { common } from "./words/common.ts";
import { language, speak } from "./words/index.ts";

interface Shown {
  readonly page: ComponentType<PageProps>;
  readonly params: Params;
}

const words = speak(
  {
    noPage: "There is no page at this address",
    home: "Go to the stacks",
    noEnvironment: "You are a member of no environment yet. Ask an administrator to add you to one.",
    otherRelease: "This part of the page could not be had: the host may run another release now. Load the page again.",
  },
  {
    noPage: "此地址没有页面",
    home: "前往应用栈",
    noEnvironment: "你还不是任何环境的成员。请让管理员把你加入环境。",
    otherRelease: "无法加载页面的这一部分：该主机可能已运行其他版本。请重新加载页面。",
  },
);

const shown = signal<Shown | null>(null);
const trouble = signal<Error | null>(null);

/** Show what the address names; the page before stays until the next one is there. */
async function show(path: string): Promise<void> {
  for (const route of routes) {
    const params = matchPath(route.path, path);
    if (params === null) continue;
    const projectId = params["projectId"];
    const opened = projectId ? openEnvironment(projectId) : openAny();
    void opened.catch((error: Error) => (trouble.value = error));
    const page = await route.load().catch(() => null);
    if (place.value.path !== path) return;
    trouble.value = page === null ? new Error(words.otherRelease) : null;
    if (page !== null) shown.value = { page: page.default, params };
    return;
  }
  if (path === "/" || path === "/login") await showFirst();
  else shown.value = { page: NotFound, params: {} };
}

async function showFirst(): Promise<void> {
  const known = projects.value ?? (await readProjects());
  const project = defaultEnvironment(known);
  if (project) go(`/env/${project.id}/apps/stacks`, true);
  else trouble.value = new Error(words.noEnvironment);
}

function NotFound() {
  return (
    <div class="empty">
      <h2>{words.noPage}</h2>
      <p>
        <a href="/">{words.home}</a>
      </p>
    </div>
  );
}

function App() {
  const current = shown.value;
  const Page = current?.page;
  return (
    <>
      {(Page || trouble.value) && (
        <Frame>
          <Problem error={trouble.value} />
          {Page && <Page params={current.params} />}
        </Frame>
      )}
      {!Page && !trouble.value && !isSignedOut.value && <p class="loading">{common.loading}</p>}
      {isSignedOut.value && <Login />}
    </>
  );
}

effect(() => {
  document.documentElement.lang = language.value === "zh" ? "zh-CN" : "en";
});
effect(() => {
  const { path } = place.value;
  void show(path).catch((error: Error) => (trouble.value = error));
});
void readMe().catch(() => {});
if (place.value.path !== "/") void readProjects().catch((error: Error) => (trouble.value = error));

const app = document.getElementById("app");
if (app) render(<App />, app);
