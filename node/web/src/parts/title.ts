/** What the browser's tab is called while a page is open. */
import { useEffect, useRef } from "preact/hooks";

/** Begin with what tells tabs apart: there is little room. */
export function useTitle(title: string): void {
  useEffect(() => {
    document.title = `${title} – Corral`;
    return () => {
      document.title = "Corral";
    };
  }, [title]);
}

/** Return the name of a row, also after it is gone; its id if the name was never known. */
export function useLastName(id: string, name: string | null | undefined): string {
  const last = useRef({ id, name: id });
  if (name || last.current.id !== id) last.current = { id, name: name ?? id };
  return last.current.name;
}
