/** The inputs for one container: image and ports, and groups that fold.  Only fields that the API takes are shown. */
import type { ComponentChildren, JSX } from "preact";
import { ApiError } from "../api/client.ts";
import { schemas } from "../context.ts";
import { TextField } from "../parts/form.tsx";
import { Choice, Flag, Fold, Lines, type Option, PairsField, Several } from "../parts/inputs.tsx";
import { common } from "../words/common.ts";
import { type Changes, type Config, formOf, type LaunchForm } from "./form.ts";
import type { Inputs } from "./inputs.ts";
import { Ports } from "./ports.tsx";
import { Scheduling } from "./scheduling.tsx";
import { Secrets, secretWords } from "./secrets.tsx";
import { words } from "./words.ts";

interface Spec {
  readonly create?: boolean;
  readonly options?: readonly string[] | null;
  readonly maxLength?: number | null;
}

/** Return what the API says of a field, for the type `launchConfig` or another. */
export const specOf = (name: string, type = "launchConfig"): Spec | undefined =>
  schemas.value?.get(type)?.resourceFields[name] as Spec | undefined;

export interface LaunchProps {
  readonly config: Config;
  readonly changes: Changes;
  readonly onChange: (changes: Changes) => void;
  readonly error: Error | null;
  /** The other containers of the unit: a container may share their volumes or their network. */
  readonly peers: readonly string[];
  readonly isSidekick: boolean;
  /** More groups. */
  readonly children?: ComponentChildren;
}

function inputsFor({ config, changes, onChange, error }: LaunchProps): Inputs {
  const form = formOf(config, changes);
  const set: Inputs["set"] = (name, value) => onChange({ ...changes, [name]: value });
  const field = (name: string, label: string) => ({ label, name: name === "image" ? "imageUuid" : name, error });
  const isOffered = (name: string) => specOf(name === "image" ? "imageUuid" : name)?.create;
  return {
    form,
    error,
    set,
    text: (name, label, more = {}) =>
      isOffered(name) ? (
        <TextField {...field(name, label)} {...more} value={form[name]} onChange={(value) => set(name, value)} />
      ) : null,
    flag: (name, label) =>
      isOffered(name) ? (
        <Flag {...field(name, label)} value={form[name]} onChange={(value) => set(name, value)} />
      ) : null,
    lines: (name, label, placeholder = "") =>
      isOffered(name) ? (
        <Lines
          {...field(name, label)}
          placeholder={placeholder}
          value={form[name]}
          onChange={(value) => set(name, value)}
        />
      ) : null,
    several: (name, label) =>
      isOffered(name) ? (
        <Several
          {...field(name, label)}
          value={form[name]}
          options={specOf(name)?.options ?? []}
          onChange={(value) => set(name, value)}
        />
      ) : null,
  };
}

export function LaunchFields(props: LaunchProps) {
  const inputs = inputsFor(props);
  const { form, set, error } = inputs;
  return (
    <>
      <Ports value={form.ports} onChange={(value) => set("ports", value)} error={error} />
      <div class="folds">
        {groupsOf(form).map(({ title, says, fields, show: Show }) => (
          <Fold
            key={title}
            title={title}
            says={says}
            isOpen={error instanceof ApiError && fields.includes(error.field ?? "")}
          >
            <Show {...inputs} peers={props.peers} isSidekick={props.isSidekick} />
          </Fold>
        ))}
        {props.children}
      </div>
    </>
  );
}

type GroupProps = Inputs & Pick<LaunchProps, "peers" | "isSidekick">;

interface Group {
  readonly title: string;
  /** What is in it, as long as it is folded. */
  readonly says: string;
  /** Names in the API: an error that names one of them opens the group. */
  readonly fields: readonly string[];
  readonly show: (props: GroupProps) => JSX.Element;
}

const join = (...texts: readonly (string | false)[]): string => texts.filter(Boolean).join(", ");
const count = (list: readonly unknown[]): string => (list.length > 0 ? String(list.length) : "");

function groupsOf(form: LaunchForm): readonly Group[] {
  const mode = form.networkMode === "managed" ? "" : form.networkMode;
  return [
    {
      title: words.command,
      says: form.command,
      fields: ["command", "entryPoint", "workingDir", "user", "tty", "stdinOpen"],
      show: Command,
    },
    { title: words.environment, says: count(form.environment), fields: ["environment"], show: Environment },
    {
      title: secretWords.title,
      says: join(...new Set([...form.secretFiles, ...form.secretVariables].map(([, secret]) => secret))),
      fields: ["secrets", "secretReferences"],
      show: Secrets,
    },
    {
      title: words.volumes,
      says: join(...form.dataVolumes),
      fields: ["dataVolumes", "volumeDriver", "dataVolumesFromLaunchConfigs"],
      show: Volumes,
    },
    { title: words.network, says: join(mode, form.hostname), fields: NETWORK, show: Network },
    {
      title: words.security,
      says: join(form.privileged && words.privileged, form.memory),
      fields: SECURITY,
      show: Security,
    },
    { title: words.health, says: join(form.health.port, form.health.request), fields: HEALTH, show: Health },
    { title: words.labels, says: count(form.labels), fields: ["labels", "logConfig", "driver"], show: Labels },
    {
      title: words.scheduling,
      says: join(form.isGlobal && words.everywhere, count(form.rules)),
      fields: ["requestedHostId"],
      show: Scheduling,
    },
  ];
}

function Environment({ form, set, error }: Inputs) {
  return (
    <PairsField
      label={words.variables}
      name="environment"
      error={error}
      value={form.environment}
      onChange={(value) => set("environment", value)}
    />
  );
}

function Volumes({ lines, text, form, set, error, peers }: GroupProps) {
  return (
    <>
      {lines("dataVolumes", words.mounts, "/srv/data:/data:ro")}
      <div class="fields">
        {text("volumeDriver", words.volumeDriver, { placeholder: "local" })}
        {peers.length > 0 && (
          <Several
            label={words.volumesFrom}
            name="dataVolumesFromLaunchConfigs"
            error={error}
            value={form.dataVolumesFromLaunchConfigs}
            options={peers}
            onChange={(value) => set("dataVolumesFromLaunchConfigs", value)}
          />
        )}
      </div>
    </>
  );
}

function Command({ text, flag, form, set }: Inputs) {
  return (
    <>
      <div class="fields">
        {text("command", words.command, { hint: words.commandHint, placeholder: "nginx -g 'daemon off;'" })}
        {text("entryPoint", words.entryPoint, { hint: words.commandHint })}
        {text("workingDir", words.workingDir, { placeholder: "/srv" })}
        {text("user", words.user, { placeholder: "1000:1000" })}
      </div>
      <div>
        {flag("tty", words.tty)}
        {flag("stdinOpen", words.stdinOpen)}
        <Flag label={words.runsOnce} value={form.runsOnce} onChange={(value) => set("runsOnce", value)} />
      </div>
    </>
  );
}

const NETWORK = [
  ...["networkMode", "networkLaunchConfig", "hostname", "domainName", "dns", "dnsSearch", "extraHosts"],
  "publishAllPorts",
];

function Network({ text, flag, lines, form, set, error, peers }: GroupProps) {
  const names: Readonly<Record<string, string>> = {
    managed: words.managed,
    bridge: words.bridge,
    host: words.host,
    none: words.noNetwork,
    container: words.ofContainer,
  };
  const modes = (specOf("networkMode")?.options ?? []).filter((mode) => mode !== "container" || peers.length > 0);
  return (
    <>
      <div class="fields">
        <Choice
          label={words.networkMode}
          name="networkMode"
          error={error}
          value={form.networkMode || "managed"}
          options={modes.map((value) => ({ value, label: names[value] ?? value }))}
          onChange={(value) => set("networkMode", value)}
        />
        {form.networkMode === "container" && (
          <Choice
            label={words.networkOf}
            name="networkLaunchConfig"
            error={error}
            value={form.networkLaunchConfig}
            options={["", ...peers].map((value) => ({ value, label: value }))}
            onChange={(value) => set("networkLaunchConfig", value)}
          />
        )}
        {text("hostname", words.hostname)}
        {text("domainName", words.domainName)}
      </div>
      <div class="fields">
        {lines("dns", words.dns, "10.0.0.2")}
        {lines("dnsSearch", words.dnsSearch, "example.org")}
        {lines("extraHosts", words.extraHosts, "db:10.0.0.3")}
      </div>
      {flag("publishAllPorts", words.publishAllPorts)}
    </>
  );
}

const SECURITY = [
  ...["privileged", "readOnly", "pidMode", "capAdd", "capDrop", "devices", "securityOpt", "memory", "memorySwap"],
  ...["memoryReservation", "milliCpuReservation", "cpuShares", "cpuSet"],
];

function Security({ text, flag, lines, several, form, set, error }: Inputs) {
  return (
    <>
      <div>
        {flag("privileged", words.privileged)}
        {flag("readOnly", words.readOnly)}
        <Flag
          label={words.pidMode}
          name="pidMode"
          error={error}
          value={form.pidMode === "host"}
          onChange={(value) => set("pidMode", value ? "host" : "")}
        />
      </div>
      <div class="fields">
        {text("memory", words.memory, { placeholder: "512m" })}
        {text("memorySwap", words.memorySwap, { placeholder: "1g" })}
        {text("memoryReservation", words.memoryReservation, { placeholder: "256m" })}
        {text("milliCpuReservation", words.milliCpuReservation, { placeholder: "0.5" })}
        {text("cpuShares", words.cpuShares, { placeholder: "1024" })}
        {text("cpuSet", words.cpuSet, { placeholder: "0-1" })}
        {several("capAdd", words.capAdd)}
        {several("capDrop", words.capDrop)}
        {lines("devices", words.devices, "/dev/fuse:/dev/fuse:rwm")}
        {lines("securityOpt", words.securityOpt, "label:disable")}
      </div>
    </>
  );
}

const HEALTH = [
  ...["port", "requestLine", "interval", "responseTimeout", "healthyThreshold", "unhealthyThreshold"],
  ...["initializingTimeout", "strategy", "quorum", "healthCheck"],
];

function Health({ form, set, error }: Inputs) {
  const { health } = form;
  const text = (key: keyof typeof health, label: string, placeholder = "", hint?: string, name: string = key) => (
    <TextField
      label={label}
      name={name}
      error={error}
      placeholder={placeholder}
      {...(hint && { hint })}
      value={health[key]}
      onChange={(value) => set("health", { ...health, [key]: value })}
    />
  );
  const strategies: readonly Option[] = [
    { value: "recreate", label: words.recreate },
    { value: "none", label: words.doNothing },
    { value: "recreateOnQuorum", label: words.recreateOnQuorum },
  ];
  return (
    <div class="fields">
      {text("port", words.healthPort, "80", words.healthPortHint)}
      {text("request", words.healthRequest, "/ping", words.healthRequestHint, "requestLine")}
      {health.port && (
        <>
          {text("interval", words.interval, "2000")}
          {text("responseTimeout", words.responseTimeout, "2000")}
          {text("healthyThreshold", words.healthyThreshold, "2")}
          {text("unhealthyThreshold", words.unhealthyThreshold, "3")}
          {text("initializingTimeout", words.initializingTimeout)}
          <Choice
            label={words.strategy}
            name="strategy"
            error={error}
            value={health.strategy || "recreate"}
            options={strategies}
            onChange={(strategy) => set("health", { ...health, strategy })}
          />
          {health.strategy === "recreateOnQuorum" && text("quorum", words.quorum, "1")}
        </>
      )}
    </div>
  );
}

function Labels({ form, set, error }: Inputs) {
  const { logging } = form;
  return (
    <>
      <PairsField
        label={common.labels}
        name="labels"
        error={error}
        value={form.labels}
        onChange={(value) => set("labels", value)}
      />
      <TextField
        label={words.logDriver}
        name="driver"
        error={error}
        placeholder={common.example("json-file")}
        value={logging.driver}
        onChange={(driver) => set("logging", { ...logging, driver })}
      />
      <PairsField
        label={words.logOptions}
        name="logConfig"
        error={error}
        value={logging.options}
        onChange={(options) => set("logging", { ...logging, options })}
      />
    </>
  );
}
