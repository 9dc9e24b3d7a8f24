/** Shows the dialog of the open remedy.  Its scripts are loaded when it is first needed. */
import { effect } from "@preact/signals";
import { shownPath } from "../router.ts";
import { Problem } from "./action.tsx";
import { Dialog } from "./dialog.tsx";
import { useLoaded } from "./loaded.ts";
import { openRemedy, remedyLabel, type Wanted } from "./remedy.tsx";

const close = () => {
  openRemedy.value = null;
};

// The next page may be of another environment.
effect(() => {
  void shownPath.value;
  close();
});

export const RemedyWindow = () =>
  openRemedy.value && <Loading key={remedyLabel(openRemedy.value)} remedy={openRemedy.value} />;

function Loading({ remedy }: { remedy: Wanted }) {
  const { value, error } = useLoaded("dialogs", [], () => import("./remedy-dialogs.tsx"));
  const Shown = value?.DIALOGS[remedy.action];
  if (Shown) return <Shown remedy={remedy} onClose={close} />;
  return (
    error && (
      <Dialog title={remedyLabel(remedy)} onClose={close}>
        <Problem error={error} />
      </Dialog>
    )
  );
}
