/** The log of a pod's container. */
import { LogsOf } from "../../parts/logs.tsx";
import { useTitle } from "../../parts/title.ts";
import { common } from "../../words/common.ts";
import { usePod } from "./kubernetes-pod.tsx";
import { followed } from "./proxy.ts";
import { Only } from "./start.tsx";

export default () => (
  <Only of="kubernetes">
    <PodLog />
  </Only>
);

function PodLog() {
  const { url, name, container, head } = usePod();
  useTitle(`${name} – ${common.logs}`);
  const log = `${url}/log?container=${container}&follow=true&timestamps=true&tailLines=10000`;
  const source = followed((since) => (since ? `${log}&sinceTime=${encodeURIComponent(since)}` : log));
  return (
    <>
      {head}
      {container && <LogsOf url={log} name={name} source={source} hasNames={false} isMixed />}
    </>
  );
}
