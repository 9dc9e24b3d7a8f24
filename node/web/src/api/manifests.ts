/**
 * Splits YAML into Kubernetes' objects.  Pure.
 * Each is sent as it was written, since parsers differ: for Kubernetes, `0644` is octal and `yes` is true.
 */
import { loadAll, YAMLException } from "js-yaml";

export interface Manifest {
  /** Where it begins, from 1. */
  readonly line: number;
  readonly text: string;
  readonly apiVersion: string;
  readonly kind: string;
  readonly name: string;
  readonly namespace: string;
  /** The kind that it defines, if it is a CustomResourceDefinition. */
  readonly defines: string;
}

/** Without a message, the object lacks what says where to send it. */
export class ManifestError extends Error {
  readonly line: number;

  constructor(line: number, message = "") {
    super(message);
    this.line = line;
  }
}

interface Parsed {
  readonly apiVersion?: unknown;
  readonly kind?: unknown;
  readonly metadata?: { readonly name?: unknown; readonly namespace?: unknown };
  readonly spec?: { readonly names?: { readonly kind?: unknown } };
  readonly items?: unknown;
}

export function readManifests(yaml: string): Manifest[] {
  let next = 1;
  return yaml.split(/^(?=---(?:\s|$))/m).flatMap((text) => {
    const line = next;
    next += text.split("\n").length - 1;
    try {
      return (loadAll(text) as (Parsed | null)[]).flatMap((parsed) => (parsed ? manifestsOf(parsed, text, line) : []));
    } catch (error) {
      throw error instanceof YAMLException ? new ManifestError(line + (error.mark?.line ?? 0), error.reason) : error;
    }
  });
}

function manifestsOf(parsed: Parsed, text: string, line: number): Manifest[] {
  if (parsed.kind === "List" && Array.isArray(parsed.items)) {
    return parsed.items.flatMap((item: Parsed | null) => manifestsOf(item ?? {}, JSON.stringify(item), line));
  }
  const { metadata, spec } = parsed;
  const said = [parsed.apiVersion, parsed.kind, metadata?.name, metadata?.namespace, spec?.names?.kind];
  const [apiVersion = "", kind = "", name = "", namespace = "", defines = ""] = said.map((each) => String(each ?? ""));
  // They become parts of a URL, which must not lead out of Kubernetes' API.
  const isSafe = /^(\w[\w.-]*\/)?\w+$/.test(apiVersion) && /[^.]/.test(name) && /^[\w-]*$/.test(namespace);
  if (!kind || !isSafe) throw new ManifestError(line);
  return [{ line, text, apiVersion, kind, name, namespace, defines }];
}
