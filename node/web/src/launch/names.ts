/** Names that are proposed, and what images are called.  Pure. */

/** The official image `docker` with one of its tags; as in node/model/images.py. */
const OF_DOCKER = /^docker:(\d+|cli|dind|git|latest|rc|stable)([.-][^:/@]*)?(@.*)?$/;

/** Return the image in what was pasted: registries show `docker pull nginx:1.30`, and the API `docker:nginx:1.30`. */
export function pastedImage(text: string): string {
  const image = text.trim().replace(/^(\$ +)?(sudo +)?docker +pull +/, "");
  return OF_DOCKER.test(image) ? image : image.replace(/^docker:/, "");
}

/** `quay.io/team/my_app:2` → `my-app`: the API takes letters, digits and hyphens, 63 at most. */
export function nameOfImage(image: string): string {
  const last = pastedImage(image).replace(/@.*/, "").split("/").at(-1) ?? "";
  const name = last.replace(/:.*/, "").replace(/[^A-Za-z0-9]+/g, "-");
  return name.slice(0, 60).replace(/^-+|-+$/g, "");
}

/** Split `quay.io:5000/nginx:1.30` into the image and its tag, `latest` if it has none. */
export function splitImage(image: string): readonly [string, string] {
  const [, name = image, tag = ""] = /^(.*?)((?::[^/:@]+)?(?:@.*)?)$/.exec(image) ?? [];
  return [name, tag.replace(/^:/, "") || "latest"];
}

export interface Port {
  /** With an address before it, if only that one is to answer: `127.0.0.1:10086`. */
  readonly host: string;
  readonly container: string;
  readonly protocol: string;
}

/** Read `10086:80/tcp`, also while it is being typed: until a protocol is complete, it stays in `container`. */
export function splitPort(text: string): Port {
  const [, host = "", container = "", protocol = ""] = /^(?:(.*):)?([^:]*?)(?:\/(tcp|udp))?$/i.exec(text) ?? [];
  return { host, container, protocol };
}

/** The reverse of `splitPort`. */
export function joinPort({ host, container, protocol }: Port): string {
  return `${host && `${host}:`}${container}${protocol && `/${protocol}`}`;
}
