/** The entries of the menus that the user may open; the frame and the search offer no others. */
import { inEnvironment, me, orchestration, projectId, schemas } from "../context.ts";
import { type MenuEntry, type Section, sections } from "../routes.ts";

const isGlobal = (entry: MenuEntry): boolean => entry.path.startsWith("/");

export const addressOf = (entry: MenuEntry): string => (isGlobal(entry) ? entry.path : inEnvironment(entry.path));

function isOffered(entry: MenuEntry): boolean {
  if (!projectId.value) return isGlobal(entry) && !entry.type;
  if (!entry.type) return true;
  if (schemas.value) return schemas.value.has(entry.type);
  // The rights are on their way.  Every role sees the environment's own pages.
  return !isGlobal(entry) || me.value?.security === false || me.value?.userType === "admin";
}

export function offeredSections(): readonly Section[] {
  return sections
    .filter((section) => !section.isOrchestrator || section.label === orchestration.value)
    .map((section) => ({ ...section, entries: section.entries.filter(isOffered) }))
    .filter((section) => section.entries.length > 0)
    .map((section) => (section.label === "admin" && section.entries.length === 1 ? asItsEntry(section) : section));
}

const asItsEntry = (section: Section): Section => ({ ...section, label: section.entries[0]?.label ?? section.label });
