/** Starts the pages: finds the environment and the page that the address names, and shows them in the frame. */

import { batch, effect, signal } from "@preact/signals";
import { type ComponentType, render } from "preact";
import { ApiError, isSignedOut } from "./api/client.ts";
import { takeSessionFromAddress } from "./api/session.ts";
import {
  defaultEnvironment,
  homeOf,
  openAny,
  openEnvironment,
  projects,
  readMe,
  readProjects,
  store,
} from "./context.ts";
import { Problem } from "./parts/action.tsx";
import { Frame } from "./parts/frame.tsx";
import { Login } from "./parts/login.tsx";
import { FailedLogout, logoutFailure } from "./parts/logout.tsx";
import { RemedyWindow } from "./parts/remedy-window.tsx";
import { go, matchPath, type PageProps, type Params, place, shownPath } from "./router.ts";
import { FIRST_PAGES, routes } from "./routes.ts";
import { common } from "./words/common.ts";
import { language, speak } from "./words/index.ts";

interface Shown {
  readonly page: ComponentType<PageProps>;
  readonly params: Params;
}

const words = speak(
  {
    noPage: "Page not found",
    home: "Go to the overview",
    refused: "This environment cannot be opened",
    refusedWhy: "It is deleted or deactivated, or you are not a member.",
    another: "Go to another one",
    noEnvironment: "You are a member of no environment yet. Ask an administrator to add you to one.",
    otherRelease: "This page could not be loaded: the host may have been upgraded. Reload it.",
  },
  {
    noPage: "此地址没有页面",
    home: "前往概览",
    refused: "无法打开此环境",
    refusedWhy: "它已被删除或停用，或者你不是它的成员。",
    another: "前往其他环境",
    noEnvironment: "你还不是任何环境的成员。请让管理员把你加入环境。",
    otherRelease: "无法加载页面的这一部分：该主机可能已运行其他版本。请重新加载页面。",
  },
);

const shown = signal<Shown | null>(null);
const problem = signal<Error | null>(null);

/** Show what the address names; the page before stays until the next one is there. */
async function show(path: string): Promise<void> {
  for (const route of routes) {
    const params = matchPath(route.path, path);
    if (params === null) continue;
    const projectId = params["projectId"];
    const opened = projectId ? openEnvironment(projectId) : openAny();
    // Of an environment that is refused, the page says so itself.
    void opened.catch((error: Error) => {
      if (!(error instanceof ApiError && error.status === 403)) problem.value = error;
    });
    const page = await route.load().catch(() => null);
    if (place.value.path !== path) return;
    problem.value = page === null ? new Error(words.otherRelease) : null;
    if (page !== null) put(path, { page: page.default, params });
    return;
  }
  problem.value = null;
  const rest = Object.entries(FIRST_PAGES).find(([beginning]) => matchPath(beginning, path))?.[1];
  if (rest) go(`${path.replace(/\/$/, "")}/${rest}`, true);
  else if (path === "/" || path === "/login") await showFirst();
  else put(path, { page: NotFound, params: {} });
}

function put(path: string, next: Shown): void {
  batch(() => {
    shownPath.value = path;
    shown.value = next;
  });
}

async function showFirst(): Promise<void> {
  const known = (store.peek()?.isRefused.peek() ? null : projects.value) ?? (await readProjects());
  const project = defaultEnvironment(known);
  if (project) go(homeOf(project), true);
  else problem.value = new Error(words.noEnvironment);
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

function Refused() {
  return (
    <div class="empty">
      <h2>{words.refused}</h2>
      <p>{words.refusedWhy}</p>
      <p>
        <a href="/">{words.another}</a>
      </p>
    </div>
  );
}

function App() {
  if (logoutFailure.value) return <FailedLogout />;
  const current = shown.value;
  const Page = current?.params["projectId"] && store.value?.isRefused.value ? Refused : current?.page;
  return (
    <>
      {(Page || problem.value) && (
        <Frame>
          <Problem error={problem.value} />
          {Page && current && <Page params={current.params} />}
        </Frame>
      )}
      {!Page && !problem.value && !isSignedOut.value && <p class="loading">{common.loading}</p>}
      <RemedyWindow />
      {isSignedOut.value && <Login />}
    </>
  );
}

takeSessionFromAddress();
effect(() => {
  document.documentElement.lang = language.value === "zh" ? "zh-CN" : "en";
});
effect(() => {
  const { path } = place.value;
  void show(path).catch((error: Error) => (problem.value = error));
});
effect(() => {
  if (!store.value?.isRefused.value) return;
  // Pages outside of environments go on with any other one.
  const goOn = () => (place.peek().path.startsWith("/env/") ? undefined : openAny());
  void readProjects()
    .then(goOn)
    .catch((error: Error) => (problem.value = error));
});
void readMe().catch(() => {});
if (place.value.path !== "/") void readProjects().catch((error: Error) => (problem.value = error));

const app = document.getElementById("app");
if (app) render(<App />, app);
