/** All volumes of the environment. */
import { useTitle } from "../../parts/title.ts";
import { Volumes, volumesTitle } from "../../parts/volumes.tsx";

export default function VolumesPage() {
  useTitle(volumesTitle());
  return (
    <>
      <div class="page-head">
        <h1>{volumesTitle()}</h1>
      </div>
      <Volumes />
    </>
  );
}
