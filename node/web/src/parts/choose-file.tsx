/** The link below an input that fills it from a file. */
import { speak } from "../words/index.ts";

const words = speak({ choose: "Choose a file" }, { choose: "选择文件" });

/** `label` is that of the input. */
export function ChooseFile({ label, onChoose }: { label: string; onChoose: (file: File) => unknown }) {
  const choose = (input: HTMLInputElement) => {
    const file = input.files?.[0];
    if (file) onChoose(file);
    // The same file can be chosen again after it was corrected.
    input.value = "";
  };
  return (
    <label class="file">
      {words.choose}
      <input
        type="file"
        class="heard"
        aria-label={`${words.choose}: ${label}`}
        onChange={(event) => choose(event.currentTarget)}
      />
    </label>
  );
}
