// Statistics have a parameter for every constant, also where SQL permits none.

/** Nodes cut a text at 1,024 bytes, before a character of up to four. */
const CUT_BYTES_MIN = 1021;
const QUOTED = /("[^"]*"|'[^']*')/;
const TYPED =
  /\b(interval|date|time(?:stamp)?(?:tz| with(?:out)? time zone)?|jsonb?|uuid|numeric) ?(\$\d+)/gi;
const MODIFIED =
  /\b(numeric|decimal|varchar|char|character|varying|bit|time(?:stamp)?(?:tz)?) ?\(\$\d+(, ?\$\d+)?\)/gi;
const SIGNED = /([-+*/=<>(,] ?)-(?=\$\d)/g;
/** Arithmetic on constants is one constant. On parameters alone, it has no type. */
const COMPUTED = /([=<>(,] ?\$\d+)(?: ?[-+*/] ?\$\d+)+(?=$|[,)]| [a-z])/gi;
const POSITION = /\b(order|group) by ([^()]*?, ?)?\$\d/i;

export function hasPlan(text: string): boolean {
  return /^[( ]*(select|insert|update|delete|merge|with|values|table)\b/i.test(text);
}

/** Why the plan of this text could be that of another statement. */
export function obstacle(text: string): string | null {
  if (new TextEncoder().encode(text).length >= CUT_BYTES_MIN)
    return "The nodes keep only the first 1,024 bytes of a statement. Complete it below.";
  let flat = text;
  // Each level of parentheses has its own clauses.
  for (let earlier = ""; earlier !== flat; flat = flat.replace(/\([^()]*\)/g, "")) {
    if (POSITION.test(flat))
      return "The nodes do not keep the numbers in GROUP BY and ORDER BY. Fill them in below.";
    earlier = flat;
  }
  return null;
}

/** Puts parameters where SQL permits them, and numbers them without gaps. */
export function plannable(text: string): string {
  const numbers = new Map<string, number>();
  const renumbered = (old: string) => {
    numbers.set(old, numbers.get(old) ?? numbers.size + 1);
    return `$${numbers.get(old)}`;
  };
  const mended = (part: string) =>
    part
      .replace(TYPED, "$2::$1")
      .replace(MODIFIED, "$1")
      .replace(SIGNED, "$1")
      .replace(COMPUTED, "$1")
      .replace(/(?<![\p{L}\w])\$\d+/gu, renumbered);
  return text
    .split(QUOTED)
    .map((part, at) => (at % 2 ? part : mended(part)))
    .join("");
}
