/** The container that a page of logs or a shell is about: `?namespace=default&pod=web-1&container=web`. */
import { type Pod, pathOf, podLook } from "../../api/kubernetes.ts";
import { setQuery } from "../../router.ts";
import { common } from "../../words/common.ts";
import { chosenNamespace } from "./kubernetes-shared.ts";
import { Below, Looks, pageOf, Trouble } from "./lists.tsx";
import { kubeUrl, queryName, usePolled } from "./proxy.ts";

/** `container` is empty until the pod is known. */
export function usePod() {
  const [namespace, name] = [chosenNamespace(), queryName("pod")];
  const url = kubeUrl(`${pathOf("Pod", namespace)}/${name}`);
  const { value, error } = usePolled<[Pod]>(name ? [url] : []);
  const pod = value?.[0];
  const names = [...(pod?.spec.containers ?? []), ...(pod?.spec.initContainers ?? [])].map((each) => each.name);
  const container = names.find((each) => each === queryName("container")) ?? names[0] ?? "";
  const head = (
    <>
      <Below href={pageOf("kubernetes", { namespace, tab: "pods" })} parent={namespace} title={name}>
        {pod && !error && <Looks look={podLook(pod)} />}
        <div class="push">
          {names.length > 1 && (
            <label class="picker">
              <span class="soft">{common.container}</span>
              <select value={container} onChange={(event) => setQuery("container", event.currentTarget.value)}>
                {names.map((each) => (
                  <option key={each}>{each}</option>
                ))}
              </select>
            </label>
          )}
        </div>
      </Below>
      <Trouble error={error} />
    </>
  );
  return { url, name, container, head };
}
