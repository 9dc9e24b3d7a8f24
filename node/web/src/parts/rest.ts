/** An element that takes what is left of the window below it, whatever lines of warnings are above. */
import { useLayoutEffect } from "preact/hooks";

const LEAST = 280;
/** The padding of `main`. */
const BELOW = 32;

export function useRest(place: { current: HTMLElement | null }): void {
  useLayoutEffect(() => {
    const fit = () => {
      const element = place.current;
      if (!element) return;
      const top = element.getBoundingClientRect().top + scrollY;
      element.style.height = `${Math.max(LEAST, innerHeight - top - BELOW)}px`;
    };
    const sizes = new ResizeObserver(fit);
    sizes.observe(document.body);
    addEventListener("resize", fit);
    fit();
    return () => {
      sizes.disconnect();
      removeEventListener("resize", fit);
    };
  }, []);
}
