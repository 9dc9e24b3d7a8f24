/** Changes the rules of a load balancer.  Only other public ports need new containers. */
import { post, put } from "../../api/client.ts";
import { merged } from "../../api/edits.ts";
import { type Balancer, isBalancer, openUpgrade } from "../../api/services.ts";
import { listUrl, store } from "../../context.ts";
import { type BalancerForm, balancerForm, fieldsOf, listenerPort, publicPorts } from "../../launch/balancer.ts";
import { isSame } from "../../launch/form.ts";
import { Problem, useAction } from "../../parts/action.tsx";
import { Conflict, conflictWords } from "../../parts/conflict.tsx";
import { useDraft } from "../../parts/draft.ts";
import { useLoaded } from "../../parts/loaded.ts";
import { Known, LongForm } from "../../parts/long-form.tsx";
import { go, type PageProps } from "../../router.ts";
import { common } from "../../words/common.ts";
import { servicePath, serviceWords } from "../services/service-menu.tsx";
import { BalancerFields, describeBalancer, RulesSummary, whatBalancerLacks } from "./balancer-fields.tsx";
import { words } from "./words.ts";

/** Enough to pull an image. */
const ROLL_BACK_AFTER = 300_000;

export default function EditBalancer({ params }: PageProps) {
  return (
    <Known type="loadBalancerService" lists={["environments", "services", "certificates"]}>
      {() => <Edit id={params["balancerId"] ?? ""} />}
    </Known>
  );
}

function Edit({ id }: { id: string }) {
  const service = store.value?.row("services", id);
  const links = useLoaded<{ data: unknown[] }>(`${listUrl("serviceconsumemaps")}?serviceId=${id}&limit=1`, [service]);
  if (!service || !isBalancer(service)) return <p class="empty">{words.gone}</p>;
  if (service.builtIn) return <p class="empty">{words.builtIn}</p>;
  if (links.value) return <Form key={id} service={service} hasLinks={links.value.data.length > 0} />;
  return links.error ? <Problem error={links.error} /> : <p class="soft">{common.loading}</p>;
}

interface Draft {
  /** What the form showed when the changes were made. */
  readonly began: BalancerForm | null;
  readonly typed: Partial<BalancerForm>;
}

const namesIn = (typed: Partial<BalancerForm>) => Object.keys(typed) as (keyof BalancerForm)[];

function Form({ service, hasLinks }: { service: Balancer; hasLinks: boolean }) {
  // Only what was changed is kept and sent, so that it undoes nothing else.
  const draft = useDraft<Draft>(`${service.accountId}/rules/${service.id}`, { began: null, typed: {} });
  const now = balancerForm(service);
  const { began, typed } = draft.value;
  const value = { ...now, ...typed };
  const isOutdated = !!began && namesIn(typed).some((name) => !isSame(began[name], now[name]));
  const change = (patch: Partial<BalancerForm>) =>
    draft.change({ began: isOutdated ? began : now, typed: { ...typed, ...patch } });
  const merge = (first: BalancerForm) => {
    const form = merged(first, { ...first, ...typed }, now);
    draft.change({ began: now, typed: Object.fromEntries(namesIn(typed).map((name) => [name, form[name]])) });
  };
  const fields: Record<string, unknown> = fieldsOf(now, service);
  const changed = Object.entries(fieldsOf(value, service)).filter(([name, field]) => !isSame(field, fields[name]));
  const ports = publicPorts(value, service, hasLinks);
  const isReplaced = !isSame(ports, service.launchConfig?.ports ?? []);
  const action = useAction(async () => {
    const inServiceStrategy = {
      launchConfig: { ...service.launchConfig, ports },
      digestsOfVersion: service.launchVersion,
      ifLaunchVersion: service.launchVersion,
      rollbackAfterMillis: ROLL_BACK_AFTER,
    };
    await put(service.links["self"] ?? "", Object.fromEntries(changed));
    if (isReplaced) await post(service.actions["upgrade"] ?? "", { inServiceStrategy });
    draft.drop();
    go(servicePath(service));
  });
  const waits = isReplaced && (openUpgrade(service) || !service.actions["upgrade"]) ? words.notNow : null;
  const lack = changed.length === 0 && !isReplaced ? words.nothing : (whatBalancerLacks(value) ?? waits);
  return (
    <LongForm
      title={serviceWords.rules}
      parent={{ href: servicePath(service), label: service.name ?? service.id }}
      verb={common.save}
      action={action}
      why={isOutdated ? conflictWords.waits : lack}
      draft={draft}
      aside={
        <>
          {isOutdated && began && (
            <Conflict began={describeBalancer(began)} now={describeBalancer(now)} onMerge={() => merge(began)} />
          )}
          <RulesSummary form={value} ports={ports} />
          {hasLinks && <p class="soft">{words.linksToo}</p>}
          {isReplaced ? (
            <p class="note">{words.replaced(ports.map(listenerPort).join(", ") || common.none)}</p>
          ) : (
            <p class="soft">{words.reloaded}</p>
          )}
        </>
      }
    >
      <BalancerFields id={service.id} value={value} change={change} error={action[1]} hasLinks={hasLinks} />
    </LongForm>
  );
}
