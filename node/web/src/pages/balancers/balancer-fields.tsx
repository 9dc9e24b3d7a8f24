/** The inputs of a load balancer that can change later, and what they will do. */
import { inEnvironment, store } from "../../context.ts";
import {
  type BalancerForm,
  BY_LABELS,
  endsTls,
  isComplete,
  isHttp,
  listenerOf,
  listenerPort,
  NEW_RULE,
  portsOf,
  type RuleForm,
  ruleOf,
} from "../../launch/balancer.ts";
import { whatPortsLack } from "../../launch/missing.ts";
import { serviceOptions } from "../../launch/targets.tsx";
import { Field, TextField } from "../../parts/form.tsx";
import { Choice, Flag, Fold, Lines, type Option, Remove, Several } from "../../parts/inputs.tsx";
import { common } from "../../words/common.ts";
import { fullName } from "../services/service-links.tsx";
import { words } from "./words.ts";

interface Props {
  readonly value: BalancerForm;
  readonly change: (patch: Partial<BalancerForm>) => void;
  readonly error: Error | null;
}

/** Return what to say beside the button, or null. */
export function whatBalancerLacks(form: BalancerForm): string | null {
  if (!form.rules.every(isComplete)) return words.needsTarget;
  const wrong = whatPortsLack(form.rules.map(ruleOf).map((rule) => `${rule.sourcePort}:${rule.targetPort}`));
  if (wrong) return wrong;
  const hasCertificate = form.defaultCertificateId !== "" || form.certificateIds.length > 0;
  return form.rules.some(endsTls) && !hasCertificate ? words.needsCertificate : null;
}

/** `id` is the balancer's own, which is no target.  Links use its public ports, so with them it cannot become internal. */
export function BalancerFields({ id = "", hasLinks, ...props }: Props & { id?: string; hasLinks: boolean }) {
  const { value, change } = props;
  const custom = (section: "global" | "defaults", placeholder: string) => (
    <Lines
      label={words.section(section)}
      name={section}
      error={props.error}
      placeholder={placeholder}
      value={value[section] ? value[section].split("\n") : []}
      onChange={(lines) => change({ [section]: lines.join("\n") })}
    />
  );
  return (
    <>
      <Rules {...props} id={id} />
      {!hasLinks && (
        <Flag
          label={words.internal}
          hint={words.internalHint}
          value={value.isInternal}
          onChange={(isInternal) => change({ isInternal })}
        />
      )}
      <Flag
        label={words.sticky}
        hint={words.stickyHint}
        value={value.isSticky}
        onChange={(isSticky) => change({ isSticky })}
      />
      <div class="folds">
        <Certificates {...props} />
        <Fold title={words.custom} isOpen={value.global !== "" || value.defaults !== ""}>
          <p class="soft">{words.customHint}</p>
          {custom("global", "maxconn 20000")}
          {custom("defaults", "timeout server 10m")}
        </Fold>
      </div>
    </>
  );
}

function Rules({ value: { rules }, change, error, id }: Props & { id: string }) {
  const put = (at: number, some: readonly RuleForm[]) => change({ rules: rules.toSpliced(at, 1, ...some) });
  const targets = [
    { value: "", label: words.choose },
    ...serviceOptions().filter((each) => each.value !== id),
    { value: BY_LABELS, label: words.byLabels },
  ];
  return (
    <Field label={words.rules} hint={words.rulesHint} name="portRules" error={error} isGroup>
      {(attributes) => (
        <div {...attributes} role="group" class="port-rules">
          {rules.map((rule, at) => (
            <div key={at} class="port-rule" role="group" aria-label={words.rule(at + 1)}>
              <Rule rule={rule} targets={targets} onChange={(patch) => put(at, [{ ...rule, ...patch }])} />
              <Remove name={words.rule(at + 1)} onRemove={() => put(at, [])} />
            </div>
          ))}
          <p>
            <button type="button" class="button is-small" onClick={() => put(rules.length, [NEW_RULE])}>
              {words.addRule}
            </button>
          </p>
        </div>
      )}
    </Field>
  );
}

const PROTOCOLS = ["http", "https", "tcp", "tls"].map((value) => ({ value, label: value }));

interface RuleProps {
  readonly rule: RuleForm;
  readonly targets: readonly Option[];
  readonly onChange: (patch: Partial<RuleForm>) => void;
}

function Rule({ rule, targets, onChange }: RuleProps) {
  const [source, target] = portsOf(rule);
  const input = (name: Exclude<keyof RuleForm, "sendProxy">) => ({
    label: words[name],
    value: rule[name],
    onChange: (text: string) => onChange({ [name]: text }),
  });
  return (
    <div>
      <div class="port-rule-line">
        <Choice {...input("protocol")} options={PROTOCOLS} />
        <TextField {...input("sourcePort")} type="number" placeholder={source} />
        {isHttp(rule) && <TextField {...input("hostname")} placeholder={words.any} />}
        {isHttp(rule) && <TextField {...input("path")} placeholder="/" />}
      </div>
      <div class="port-rule-line is-target">
        <Choice {...input("target")} options={targets} />
        <TextField {...input("targetPort")} type="number" placeholder={target} />
        <TextField {...input("priority")} type="number" />
        <Flag label={words.sendProxy} value={rule.sendProxy} onChange={(sendProxy) => onChange({ sendProxy })} />
      </div>
      {rule.target === BY_LABELS && (
        <TextField {...input("selector")} placeholder={common.example("tier=web")} isMono />
      )}
    </div>
  );
}

export const certificateName = (id: string): string => store.value?.row("certificates", id)?.name ?? id;

function Certificates({ value, change, error }: Props) {
  const ids = (store.value?.rows("certificates") ?? []).map((each) => each.id);
  const says = [value.defaultCertificateId, ...value.certificateIds].filter(Boolean).map(certificateName).join(", ");
  return (
    <Fold title={words.certificates} says={says} isOpen={value.rules.some(endsTls)}>
      {ids.length === 0 && (
        <p class="soft">
          {words.noCertificates} <a href={inEnvironment("infra/certificates")}>{words.toCertificates}</a>
        </p>
      )}
      <div class="fields">
        <Choice
          label={words.defaultCertificate}
          hint={words.defaultCertificateHint}
          value={value.defaultCertificateId}
          options={[{ value: "", label: common.none }, ...ids.map((id) => ({ value: id, label: certificateName(id) }))]}
          onChange={(defaultCertificateId) => change({ defaultCertificateId })}
        />
        <Several
          label={words.otherCertificates}
          name="certificateIds"
          error={error}
          value={value.certificateIds}
          options={ids.filter((id) => id !== value.defaultCertificateId)}
          labelOf={certificateName}
          onChange={(certificateIds) => change({ certificateIds })}
        />
      </div>
    </Fold>
  );
}

const targetOf = (rule: ReturnType<typeof ruleOf>): string => rule.selector ?? fullName(rule.serviceId ?? "", "");

function describeRule(form: RuleForm): string {
  const rule = ruleOf(form);
  const route = `${listenerOf(rule)} → ${targetOf(rule)}:${rule.targetPort}`;
  const priority = rule.priority !== null && `${words.priority} ${rule.priority}`;
  return [route, priority, rule.sendProxy && words.sendProxy].filter(Boolean).join(", ");
}

/** Return the values of the form under their labels, with names in place of ids, to be compared. */
export const describeBalancer = (form: BalancerForm) => ({
  [words.rules]: form.rules.map(describeRule),
  [words.access]: form.isInternal ? words.inside : words.public,
  [words.sticky]: form.isSticky ? words.on : words.off,
  [words.defaultCertificate]: certificateName(form.defaultCertificateId),
  [words.otherCertificates]: form.certificateIds.map(certificateName),
  [words.section("global")]: form.global,
  [words.section("defaults")]: form.defaults,
});

/** The rules that are complete, each in a line. */
export function RulesSummary({ form, ports }: { form: BalancerForm; ports: readonly string[] }) {
  const rules = form.rules.filter(isComplete).map(ruleOf);
  const open = new Set(ports.map(listenerPort));
  if (rules.length === 0) return null;
  return (
    <ul class="stack">
      {rules.map((rule, at) => (
        <li key={at}>
          <code>{listenerOf(rule)}</code> → <b>{targetOf(rule)}</b>:{rule.targetPort}
          {!open.has(rule.sourcePort) && <span class="soft"> ({words.inside})</span>}
        </li>
      ))}
    </ul>
  );
}
