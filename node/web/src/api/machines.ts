/** Cloud providers, and what their settings are called (docs/guides/clouds.md). */
export interface Provider {
  readonly name: string;
  /** Without these the provider answers nothing. */
  readonly keys: readonly string[];
  readonly region: string;
  readonly size: string;
  readonly image: string;
}

export const PROVIDERS: ReadonlyMap<string, Provider> = new Map(
  Object.entries({
    amazonec2: {
      name: "Amazon EC2",
      keys: ["accessKey", "secretKey"],
      region: "region",
      size: "instanceType",
      image: "ami",
    },
    azure: {
      name: "Microsoft Azure",
      keys: ["subscriptionId", "tenantId", "clientId", "clientSecret"],
      region: "location",
      size: "size",
      image: "image",
    },
    digitalocean: { name: "DigitalOcean", keys: ["accessToken"], region: "region", size: "size", image: "image" },
    hetzner: { name: "Hetzner", keys: ["apiToken"], region: "serverLocation", size: "serverType", image: "image" },
  }),
);

/** Return `name` for one machine, else the first free ones of `name-1`, `name-2`, …, as `node host create` does. */
export function namesFor(name: string, wanted: number, taken: readonly string[]): string[] {
  if (wanted === 1) return [name];
  const used = new Set(taken.map((each) => each.toLowerCase()));
  const names = Array.from({ length: wanted + used.size }, (_, at) => `${name}-${at + 1}`);
  return names.filter((each) => !used.has(each.toLowerCase())).slice(0, wanted);
}
