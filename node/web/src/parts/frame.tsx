/** The frame of every page: the menus, the environment, and the lines that warn. */
import { Menu as Bars, ChevronDown, CircleHelp, Languages, Search } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { homeOf, inEnvironment, me, projectId, projects, schemas, store } from "../context.ts";
import { go, place } from "../router.ts";
import { labelOf, type MenuEntry, type Section } from "../routes.ts";
import { language, setLanguage, speak } from "../words/index.ts";
import { Icon } from "./icon.tsx";
import { logOut } from "./logout.tsx";
import { Menu } from "./menu.tsx";
import { openPalette, Palette } from "./palette.tsx";
import { ChangePassword } from "./password.tsx";
import { ProblemStrip } from "./problem-strip.tsx";
import { addressOf, offeredSections } from "./sections.ts";
import { OpenWarning, Standing } from "./standing.tsx";
import { setTheme, theme } from "./theme.ts";

const words = speak(
  {
    environment: "Environment",
    find: "Find",
    help: "Help",
    main: "Main menu",
    menu: "Menu",
    skip: "Skip to content",
    view: "View",
    system: "System theme",
    light: "Light",
    dark: "Dark",
    account: "Account",
    changePassword: "Change password…",
    secondFactor: "Two-factor authentication",
    logOut: "Log out",
    isOpen: "access control is off",
  },
  {
    environment: "环境",
    find: "查找",
    help: "帮助",
    main: "主菜单",
    menu: "菜单",
    skip: "跳过菜单",
    view: "显示",
    system: "跟随系统配色",
    light: "浅色",
    dark: "深色",
    account: "账号",
    changePassword: "修改密码…",
    secondFactor: "两步验证",
    logOut: "退出登录",
    isOpen: "访问控制已关闭",
  },
);

const isOpen = (entry: MenuEntry): boolean => `${place.value.path}/`.startsWith(`${addressOf(entry)}/`);

export function Frame({ children }: { children: ComponentChildren }) {
  const shown = offeredSections();
  const open =
    shown.find((section) => section.entries.some(isOpen)) ??
    shown.find(({ folder }) => folder && place.value.path.startsWith(inEnvironment(`${folder}/`)));
  const [isChanging, setChanging] = useState(false);
  const accountId = me.value?.accountId;
  const entries = useRef<HTMLElement>(null);
  // On a narrow screen, the open entry may be beyond the edge.
  useEffect(() => {
    const entry = entries.current?.querySelector("[aria-current]")?.getBoundingClientRect();
    if (entry) entries.current?.scrollBy(entry.left + (entry.width - innerWidth) / 2, 0);
  }, [place.value.path, open?.entries.length]);
  return (
    <>
      <a class="skip" href="#main">
        {words.skip}
      </a>
      <header class="bar">
        <div class="bar-top">
          <a class="brand" href="/" aria-label="Corral">
            <Mark />
            <b>Corral</b>
          </a>
          <Environments />
          <Sections shown={shown} open={open} />
          <div class="push">
            {projectId.value && <FindAndHelp />}
            <Account onChangePassword={() => setChanging(true)} />
            <View />
          </div>
        </div>
        {open && open.entries.length > 1 && (
          <nav ref={entries} class="bar-sub" aria-label={labelOf(open)}>
            {open.entries.map((entry) => (
              <a key={entry.path} href={addressOf(entry)} {...(isOpen(entry) && { "aria-current": "page" as const })}>
                {labelOf(entry)}
              </a>
            ))}
          </nav>
        )}
      </header>
      <Standing />
      <OpenWarning />
      <ProblemStrip />
      <main id="main" tabIndex={-1}>
        {children}
      </main>
      <Palette />
      {isChanging && accountId && <ChangePassword accountId={accountId} onClose={() => setChanging(false)} />}
    </>
  );
}

function FindAndHelp() {
  return (
    <>
      <button type="button" class="bar-button" title="Ctrl K" aria-label={words.find} onClick={openPalette}>
        <Icon of={Search} />
        <span class="bar-word">{words.find}</span>
      </button>
      <a class="bar-button" href={inEnvironment("help")} aria-label={words.help} title={words.help}>
        <Icon of={CircleHelp} />
      </a>
    </>
  );
}

/** Three posts and two rails. */
export function Mark() {
  return (
    <svg class="mark" viewBox="0 0 16 16" aria-hidden="true">
      <path d="M2 3q1.3-2 2.6 0v11H2zM6.7 3q1.3-2 2.6 0v11H6.7zM11.4 3q1.3-2 2.6 0v11h-2.6zM0 5.2h16v1.5H0zM0 9.6h16v1.5H0z" />
    </svg>
  );
}

function Sections({ shown, open }: { shown: readonly Section[]; open: Section | undefined }) {
  const [isUnfolded, setUnfolded] = useState(false);
  useEffect(() => setUnfolded(false), [place.value.path]);
  return (
    <>
      <button
        type="button"
        class="bar-button unfold"
        aria-label={words.menu}
        aria-expanded={isUnfolded}
        onClick={() => setUnfolded(!isUnfolded)}
      >
        <Icon of={Bars} />
      </button>
      <nav
        class={`bar-main ${isUnfolded ? "is-unfolded" : ""}`}
        aria-label={words.main}
        aria-busy={!!projectId.value && !schemas.value}
      >
        {shown.map((section) => {
          const first = section.entries[0];
          return (
            first && (
              <a
                key={section.label}
                href={addressOf(first)}
                {...(section === open && { "aria-current": true as const })}
              >
                {labelOf(section)}
                {section.label === "admin" && me.value?.security === false && (
                  <b class="alarm" title={words.isOpen}>
                    !<span class="heard">{words.isOpen}</span>
                  </b>
                )}
              </a>
            )
          );
        })}
      </nav>
    </>
  );
}

function Environments() {
  const known = projects.value ?? [];
  const current = known.find((project) => project.id === store.value?.projectId);
  const name = current?.name || current?.id || "…";
  const usable = known.filter((project) => project === current || project.state === "active");
  const items = usable.map((project) => ({
    label: project.name || project.id,
    isChecked: project === current,
    isLocal: true,
    act: () => go(homeOf(project)),
  }));
  return (
    <Menu label={`${words.environment}: ${name}`} items={items} class="bar-button">
      <span class="clip">{name}</span>
      <Icon of={ChevronDown} />
    </Menu>
  );
}

function Account({ onChangePassword }: { onChangePassword: () => void }) {
  const known = me.value;
  if (!known?.accountId) return null;
  const ofLocal = [
    { label: words.changePassword, act: onChangePassword },
    { label: words.secondFactor, isLocal: true, act: () => go("/account/second-factor") },
  ];
  const items = [...(known.identities?.[1] ? [] : ofLocal), { label: words.logOut, isLocal: true, act: logOut }];
  return (
    <Menu label={`${words.account}: ${known.user}`} items={items} class="bar-button">
      <span class="clip">{known.user}</span>
      <Icon of={ChevronDown} />
    </Menu>
  );
}

function View() {
  const themes = (["system", "light", "dark"] as const).map((name) => ({
    label: words[name],
    isChecked: theme.value === name,
    isLocal: true,
    act: () => setTheme(name),
  }));
  const languages = (
    [
      ["en", "English"],
      ["zh", "中文"],
    ] as const
  ).map(([name, label]) => ({
    label,
    isChecked: language.value === name,
    isLocal: true,
    act: () => setLanguage(name),
  }));
  return (
    <Menu label={words.view} items={[...languages, ...themes]} class="bar-button">
      <Icon of={Languages} />
    </Menu>
  );
}
