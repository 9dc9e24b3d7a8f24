/** Every page with its address.  The addresses are those of Rancher 1.0's pages, so that old bookmarks work. */
import type { Route } from "./router.ts";
import { speak } from "./words/index.ts";

export const routes: readonly Route[] = [
  { path: "/env/:projectId/overview", load: () => import("./pages/overview/overview.tsx") },
  { path: "/env/:projectId/alerts", load: () => import("./pages/overview/alerts.tsx") },
  { path: "/env/:projectId/apps/stacks", load: () => import("./pages/stacks/stacks.tsx") },
  { path: "/env/:projectId/infra/containers", load: () => import("./pages/containers/containers.tsx") },
  { path: "/env/:projectId/apps/add-service", load: () => import("./pages/services/add-service.tsx") },
  { path: "/env/:projectId/apps/add-alias", load: () => import("./pages/services/add-alias.tsx") },
  { path: "/env/:projectId/apps/add-external", load: () => import("./pages/services/add-external.tsx") },
  { path: "/env/:projectId/apps/add-balancer", load: () => import("./pages/balancers/add-balancer.tsx") },
  {
    path: "/env/:projectId/apps/stacks/:stackId/services/:balancerId/rules",
    load: () => import("./pages/balancers/edit-balancer.tsx"),
  },
  { path: "/env/:projectId/apps/stacks/add", load: () => import("./pages/stacks/add-stack.tsx") },
  { path: "/env/:projectId/apps/stacks/:stackId/upgrade", load: () => import("./pages/stacks/upgrade-stack.tsx") },
  {
    path: "/env/:projectId/apps/stacks/:stackId/services/:serviceId/upgrade",
    load: () => import("./pages/services/upgrade-service.tsx"),
  },
  { path: "/env/:projectId/infra/containers/add", load: () => import("./pages/containers/add-container.tsx") },
  { path: "/env/:projectId/infra/containers/:containerId", load: () => import("./pages/containers/container.tsx") },
  { path: "/env/:projectId/infra/container-log", load: () => import("./pages/containers/logs.tsx") },
  { path: "/env/:projectId/infra/console", load: () => import("./pages/containers/console.tsx") },
  { path: "/admin/access", load: () => import("./pages/admin/access.tsx") },
  { path: "/admin/access/local", load: () => import("./pages/admin/access.tsx") },
  { path: "/admin/access/:provider", load: () => import("./pages/admin/provider.tsx") },
  { path: "/account/second-factor", load: () => import("./pages/account/second-factor.tsx") },
  { path: "/cli-login", load: () => import("./pages/account/cli-login.tsx") },
  { path: "/env/:projectId/infra/hosts", load: () => import("./pages/hosts/hosts.tsx") },
  { path: "/env/:projectId/infra/hosts/add", load: () => import("./pages/hosts/add-host.tsx") },
  { path: "/env/:projectId/infra/hosts/:hostId", load: () => import("./pages/hosts/host.tsx") },
  { path: "/env/:projectId/map", load: () => import("./pages/hosts/map.tsx") },
  { path: "/env/:projectId/infra/volumes", load: () => import("./pages/infrastructure/volumes.tsx") },
  { path: "/env/:projectId/apps/stacks/:stackId", load: () => import("./pages/stacks/stack.tsx") },
  {
    path: "/env/:projectId/apps/stacks/:stackId/services/:serviceId",
    load: () => import("./pages/services/service.tsx"),
  },
  { path: "/env/:projectId/infra/registries", load: () => import("./pages/infrastructure/registries.tsx") },
  { path: "/env/:projectId/infra/certificates", load: () => import("./pages/infrastructure/certificates.tsx") },
  { path: "/env/:projectId/infra/secrets", load: () => import("./pages/infrastructure/secrets.tsx") },
  { path: "/env/:projectId/catalog", load: () => import("./pages/catalog/catalog.tsx") },
  { path: "/env/:projectId/catalog/:templateId", load: () => import("./pages/catalog/template.tsx") },
  { path: "/admin/catalogs", load: () => import("./pages/catalog/sources.tsx") },
  { path: "/admin/accounts", load: () => import("./pages/admin/accounts.tsx") },
  { path: "/settings/env", load: () => import("./pages/environments/environments.tsx") },
  { path: "/settings/env/add", load: () => import("./pages/environments/environment.tsx") },
  { path: "/settings/env/:id", load: () => import("./pages/environments/environment.tsx") },
  { path: "/admin/settings", load: () => import("./pages/admin/settings.tsx") },
  { path: "/admin/audit-logs", load: () => import("./pages/admin/audit.tsx") },
  { path: "/admin/processes", load: () => import("./pages/admin/processes.tsx") },
  { path: "/admin/cluster", load: () => import("./pages/admin/cluster.tsx") },
  { path: "/env/:projectId/swarm", load: () => import("./pages/orchestrators/swarm.tsx") },
  { path: "/env/:projectId/swarm/deploy", load: () => import("./pages/orchestrators/swarm-deploy.tsx") },
  { path: "/env/:projectId/swarm/logs", load: () => import("./pages/orchestrators/swarm-logs.tsx") },
  { path: "/env/:projectId/kubernetes", load: () => import("./pages/orchestrators/kubernetes.tsx") },
  { path: "/env/:projectId/kubernetes/apply", load: () => import("./pages/orchestrators/kubernetes-apply.tsx") },
  { path: "/env/:projectId/kubernetes/logs", load: () => import("./pages/orchestrators/kubernetes-logs.tsx") },
  { path: "/env/:projectId/kubernetes/shell", load: () => import("./pages/orchestrators/kubernetes-shell.tsx") },
  { path: "/env/:projectId/timeline", load: () => import("./pages/environments/timeline.tsx") },
  { path: "/env/:projectId/help", load: () => import("./pages/environments/help.tsx") },
  { path: "/env/:projectId/apps/welcome", load: () => import("./pages/environments/help.tsx") },
  { path: "/env/:projectId/api", load: () => import("./pages/environments/api-keys.tsx") },
];

/** Beginnings of addresses, and what is added to them to make a page. */
export const FIRST_PAGES: Readonly<Record<string, string>> = {
  "/env/:projectId": "overview",
  "/env/:projectId/apps": "stacks",
  "/env/:projectId/infra": "hosts",
  "/admin": "access",
  "/settings": "env",
};

const words = speak(
  {
    access: "Access control",
    accounts: "Accounts",
    admin: "Admin",
    alerts: "Alerts",
    api: "API",
    applications: "Applications",
    audit: "Audit log",
    catalog: "Catalog",
    certificates: "Certificates",
    cluster: "Cluster",
    containers: "Containers",
    environments: "Environments",
    hosts: "Hosts",
    infrastructure: "Infrastructure",
    kubernetes: "Kubernetes",
    overview: "Overview",
    processes: "Processes",
    registries: "Registries",
    secrets: "Secrets",
    settings: "Settings",
    map: "Map",
    sources: "Sources",
    stacks: "Stacks",
    swarm: "Swarm",
    templates: "Templates",
    timeline: "Timeline",
    volumes: "Volumes",
  },
  {
    access: "访问控制",
    accounts: "账号",
    admin: "系统管理",
    alerts: "告警",
    api: "API",
    applications: "应用",
    audit: "审计日志",
    catalog: "应用商店",
    certificates: "证书",
    cluster: "集群",
    containers: "容器",
    environments: "环境",
    hosts: "主机",
    infrastructure: "基础架构",
    kubernetes: "Kubernetes",
    overview: "概览",
    processes: "进程",
    registries: "镜像仓库",
    secrets: "密文",
    settings: "设置",
    map: "地图",
    sources: "来源",
    stacks: "应用栈",
    swarm: "Swarm",
    templates: "模板",
    timeline: "时间线",
    volumes: "卷",
  },
);
type Word = keyof typeof words;

export interface MenuEntry {
  readonly label: Word;
  /** Below the open environment, unless it begins with a slash. */
  readonly path: string;
  /** It is shown only to those who may see this type. */
  readonly type?: string;
}
export interface Section {
  readonly label: Word;
  /** Where its other pages are, which have no entry. */
  readonly folder?: string;
  /** It is shown only in environments that have chosen it. */
  readonly isOrchestrator?: boolean;
  readonly entries: readonly MenuEntry[];
}

export const sections: readonly Section[] = [
  {
    label: "overview",
    entries: [
      { label: "overview", path: "overview" },
      { label: "alerts", path: "alerts", type: "alertReceiver" },
    ],
  },
  { label: "kubernetes", isOrchestrator: true, entries: [{ label: "kubernetes", path: "kubernetes" }] },
  { label: "swarm", isOrchestrator: true, entries: [{ label: "swarm", path: "swarm" }] },
  {
    label: "applications",
    folder: "apps",
    entries: [
      { label: "stacks", path: "apps/stacks", type: "environment" },
      { label: "timeline", path: "timeline", type: "historyEvent" },
    ],
  },
  {
    label: "catalog",
    entries: [
      { label: "templates", path: "catalog" },
      { label: "sources", path: "/admin/catalogs", type: "localAuthConfig" },
    ],
  },
  {
    label: "infrastructure",
    folder: "infra",
    entries: [
      { label: "hosts", path: "infra/hosts", type: "host" },
      { label: "containers", path: "infra/containers", type: "container" },
      { label: "volumes", path: "infra/volumes", type: "volume" },
      { label: "registries", path: "infra/registries", type: "registry" },
      { label: "certificates", path: "infra/certificates", type: "certificate" },
      { label: "secrets", path: "infra/secrets", type: "secret" },
      { label: "map", path: "map", type: "host" },
    ],
  },
  {
    label: "admin",
    entries: [
      { label: "access", path: "/admin/access", type: "localAuthConfig" },
      { label: "accounts", path: "/admin/accounts", type: "localAuthConfig" },
      { label: "environments", path: "/settings/env" },
      { label: "settings", path: "/admin/settings", type: "localAuthConfig" },
      { label: "audit", path: "/admin/audit-logs", type: "localAuthConfig" },
      { label: "processes", path: "/admin/processes", type: "processInstance" },
      { label: "cluster", path: "/admin/cluster", type: "localAuthConfig" },
    ],
  },
  { label: "api", entries: [{ label: "api", path: "api", type: "apiKey" }] },
];

export const labelOf = (entry: MenuEntry | Section): string => words[entry.label];
