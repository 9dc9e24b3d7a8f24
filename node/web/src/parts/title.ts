/** What the browser's tab is called while a page is open. */
import { useEffect } from "preact/hooks";

/** Begin with what tells tabs apart: there is little room. */
export function useTitle(title: string): void {
  useEffect(() => {
    document.title = `${title} – Corral`;
    return () => {
      document.title = "Corral";
    };
  }, [title]);
}
