/** A stranger's Markdown.  marked only reads it, and the elements are made here: no HTML, no images, only links to the web. */
import { Lexer, type MarkedToken, type Token, type Tokens } from "marked";
import { type ComponentChildren, h } from "preact";
import { useMemo } from "preact/hooks";

/** What follows is shown as it is: some texts take marked a time that grows with the square of their length. */
const MOST_CHARS = 20_000;
const MOST_LEVELS = 16;
const ENTITIES: Readonly<Record<string, string>> = { amp: "&", lt: "<", gt: ">", quot: '"', nbsp: "\u00a0" };

export function Markdown({ text }: { text: string }) {
  const content = useMemo(() => {
    try {
      return draw(Lexer.lex(text.slice(0, MOST_CHARS)), 0);
    } catch {
      return <pre>{text.slice(0, MOST_CHARS)}</pre>;
    }
  }, [text]);
  return (
    <div class="markdown">
      {content}
      {text.length > MOST_CHARS && <pre>{text.slice(MOST_CHARS, 10 * MOST_CHARS)}</pre>}
    </div>
  );
}

const draw = (tokens: readonly Token[], level: number): ComponentChildren =>
  tokens.map((token) => (level > MOST_LEVELS ? token.raw : drawOne(token as MarkedToken, level + 1)));

function drawOne(token: MarkedToken, level: number): ComponentChildren {
  const inside = "tokens" in token && token.tokens ? draw(token.tokens, level) : null;
  switch (token.type) {
    case "heading":
      return <h3 class={token.depth > 2 ? "" : "is-large"}>{inside}</h3>;
    case "paragraph":
      return <p>{inside}</p>;
    case "blockquote":
    case "strong":
    case "em":
    case "del":
    case "hr":
    case "br":
      return h(token.type, null, inside);
    case "list":
      return token.ordered ? (
        <ol start={token.start || 1}>{draw(token.items, level)}</ol>
      ) : (
        <ul>{draw(token.items, level)}</ul>
      );
    case "list_item":
      return <li>{inside}</li>;
    case "code":
      return <pre>{token.text}</pre>;
    case "codespan":
      return <code>{token.text}</code>;
    case "table":
      return drawTable(token, level);
    case "link":
      return <WebLink href={token.href}>{inside}</WebLink>;
    case "image":
    case "escape":
      return token.text;
    case "text":
      return inside ?? token.text.replace(/&(amp|lt|gt|quot|nbsp);/g, (_, name: string) => ENTITIES[name] ?? "");
    default:
      return null;
  }
}

function drawTable({ header, rows }: Tokens.Table, level: number) {
  const line = (tag: "th" | "td", cells: readonly Tokens.TableCell[]) =>
    h("tr", null, ...cells.map((cell) => h(tag, null, draw(cell.tokens, level))));
  return h("table", null, h("tbody", null, line("th", header), ...rows.map((row) => line("td", row))));
}

/** A link to where a stranger says.  Not to this host: the browser would send the session along. */
export function WebLink({ href, children }: { href: string; children: ComponentChildren }) {
  const isForeign = /^https?:\/\//i.test(href) && URL.canParse(href) && new URL(href).hostname !== location.hostname;
  if (!isForeign) return <>{children}</>;
  return (
    <a href={href} title={href} target="_blank" rel="noopener noreferrer">
      {children}
    </a>
  );
}
