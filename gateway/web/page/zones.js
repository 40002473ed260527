/** Dates and times in a time zone of the IANA database. Times are ms since 1970. */

const DAY_MS = 86_400_000;
const QUARTER_HOUR_MS = 900_000; // clocks are changed only at such times
const OFFSETS_KEPT = 10_000;

/** @type {Map<string, Intl.DateTimeFormat>} */
const formats = new Map();
/** Intl takes microseconds for each time, and an export may have a million. @type {Map<string, number>} */
const offsets = new Map();

/**
 * Whether this browser knows a zone.
 * @param {string} zone
 */
export function isZone(zone) {
  try {
    return Number.isFinite(offsetMs(0, zone));
  } catch {
    return false;
  }
}

/**
 * How far the clocks of a zone are ahead of UTC at a time.
 * @param {number} atMs
 * @param {string} zone
 */
function offsetMs(atMs, zone) {
  const startMs = Math.floor(atMs / QUARTER_HOUR_MS) * QUARTER_HOUR_MS;
  const key = `${zone} ${startMs}`;
  let offset = offsets.get(key);
  if (offset === undefined) {
    const format = formats.get(zone) ?? new Intl.DateTimeFormat("en-US", {
      timeZone: zone, hourCycle: "h23", year: "numeric", month: "numeric", day: "numeric", hour: "numeric", minute: "numeric",
    });
    formats.set(zone, format);
    const part = Object.fromEntries(format.formatToParts(startMs).map(({ type, value }) => [type, Number(value)]));
    offset = Date.UTC(part.year, part.month - 1, part.day, part.hour, part.minute) - startMs;
    if (offsets.size >= OFFSETS_KEPT) offsets.clear();
    offsets.set(key, offset);
  }
  return offset;
}

/**
 * A time as "2030-01-31 16:00:00", or "" if it is none.
 * @param {string | number} time an RFC 3339 text, or ms
 * @param {string} zone
 */
export function clockText(time, zone) {
  const atMs = new Date(time).getTime();
  return Number.isNaN(atMs) ? "" : new Date(atMs + offsetMs(atMs, zone)).toISOString().slice(0, 19).replace("T", " ");
}

/**
 * An RFC 3339 text with the offset of a zone, and with all its decimals.
 * @param {string} time
 * @param {string} zone
 */
export function offsetText(time, zone) {
  const minutes = offsetMs(Date.parse(time), zone) / 60_000;
  const offset = new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  return `${clockText(time, zone).replace(" ", "T")}${/\.\d+/.exec(time)?.[0] ?? ""}${minutes < 0 ? "-" : "+"}${offset}`;
}

/**
 * The times at which the clocks of a zone show "2030-01-31T16:00", the earliest first. There is none
 * when the clocks skip it or the text is no time, and there are two when they are set back.
 * @param {string} clock
 * @param {string} zone
 */
export function timesOf(clock, zone) {
  const asUtcMs = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d)?$/.test(clock) ? Date.parse(`${clock}Z`) : NaN;
  if (Number.isNaN(asUtcMs)) return [];
  const candidates = new Set([-DAY_MS, DAY_MS].map((apartMs) => asUtcMs - offsetMs(asUtcMs + apartMs, zone)));
  return [...candidates].filter((atMs) => atMs + offsetMs(atMs, zone) === asUtcMs).sort((a, b) => a - b);
}

/**
 * The first moment of a date such as "2030-01-31". In some zones the clocks skip midnight.
 * @param {string} date
 * @param {string} zone
 */
export function startOf(date, zone) {
  const asUtcMs = Date.parse(date);
  return timesOf(`${date}T00:00`, zone)[0] ?? asUtcMs - offsetMs(asUtcMs - DAY_MS, zone);
}

/**
 * @param {string} date
 * @param {number} days
 */
export function dateAfter(date, days) {
  return new Date(Date.parse(date) + days * DAY_MS).toISOString().slice(0, 10);
}
