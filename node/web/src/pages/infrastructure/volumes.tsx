/** All volumes of the environment. */
import { Page } from "../../parts/page.tsx";
import { Volumes, volumesTitle } from "../../parts/volumes.tsx";

export default function VolumesPage() {
  return (
    <Page title={volumesTitle()}>
      <Volumes />
    </Page>
  );
}
