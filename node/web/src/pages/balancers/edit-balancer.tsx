/** Changes the rules of a load balancer.  Only other public ports need new containers. */
import { post, put } from "../../api/client.ts";
import { type Balancer, isBalancer, openUpgrade } from "../../api/services.ts";
import { listUrl, store } from "../../context.ts";
import { type BalancerForm, balancerForm, fieldsOf, listenerPort, publicPorts } from "../../launch/balancer.ts";
import { isSame } from "../../launch/form.ts";
import { Problem, useAction } from "../../parts/action.tsx";
import { useDraft } from "../../parts/draft.ts";
import { useLoaded } from "../../parts/loaded.ts";
import { Known, LongForm } from "../../parts/long-form.tsx";
import { go, type PageProps } from "../../router.ts";
import { common } from "../../words/common.ts";
import { servicePath, serviceWords } from "../services/service-menu.tsx";
import { BalancerFields, RulesSummary, whatBalancerLacks } from "./balancer-fields.tsx";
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

function Form({ service, hasLinks }: { service: Balancer; hasLinks: boolean }) {
  // Only what was changed is kept and sent, so that it undoes nothing else.
  const draft = useDraft<Partial<BalancerForm>>(`${service.accountId}/rules/${service.id}`, {});
  const now = balancerForm(service);
  const value = { ...now, ...draft.value };
  const fields: Record<string, unknown> = fieldsOf(now, service);
  const changed = Object.entries(fieldsOf(value, service)).filter(([name, field]) => !isSame(field, fields[name]));
  const ports = publicPorts(value, service, hasLinks);
  const isReplaced = !isSame(ports, service.launchConfig?.ports ?? []);
  const action = useAction(async () => {
    const inServiceStrategy = {
      launchConfig: { ...service.launchConfig, ports },
      digestsOfVersion: service.launchVersion,
      rollbackAfterMillis: ROLL_BACK_AFTER,
    };
    await put(service.links["self"] ?? "", Object.fromEntries(changed));
    if (isReplaced) await post(service.actions["upgrade"] ?? "", { inServiceStrategy });
    draft.drop();
    go(servicePath(service));
  });
  const waits = isReplaced && (openUpgrade(service) || !service.actions["upgrade"]) ? words.notNow : null;
  return (
    <LongForm
      title={serviceWords.rules}
      parent={{ href: servicePath(service), label: service.name ?? service.id }}
      verb={common.save}
      action={action}
      why={changed.length === 0 && !isReplaced ? words.nothing : (whatBalancerLacks(value) ?? waits)}
      draft={draft}
      aside={
        <>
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
      <BalancerFields id={service.id} value={value} change={draft.change} error={action[1]} hasLinks={hasLinks} />
    </LongForm>
  );
}
