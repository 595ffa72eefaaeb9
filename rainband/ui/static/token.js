// The one owner of the browser's token, and of what that token allows.

const NAME = "token";
const ROLES = ["read", "operate", "deploy"]; // each includes those before it
const SPARES_MAX = 4;

/** A token in one of the browser's stores. Without storage, it lasts as long as the page. */
class Slot {
  constructor(store, name = NAME) {
    Object.assign(this, { store, name, fallback: "" });
  }

  get token() {
    try { return this.store().getItem(this.name) ?? ""; } catch { return this.fallback; }
  }

  set token(token) {
    this.fallback = token;
    try {
      if (token) this.store().setItem(this.name, token);
      else this.store().removeItem(this.name);
    } catch { /* The fallback has it. */ }
  }
}

/**
 * A tab uses the token of the link that it has opened, or else the shared one: the strongest that any tab has opened.
 * The others are spares, so that a link never takes anything away from another tab. A token is used only once the
 * server has accepted it, and is dropped when the server refuses it. It fires "change" when `me` changes.
 */
class Session extends EventTarget {
  offered = new Slot(() => sessionStorage, "offered token"); // of a link, until the server has judged it
  own = new Slot(() => sessionStorage);
  shared = new Slot(() => localStorage);
  spare = new Slot(() => localStorage, "spare tokens"); // separated by spaces
  me = null; // the caller's name and role, or null while the server accepts none
  refusals = 0; // counts the requests that have failed for lack of a token or a role
  ready = Promise.resolve(); // resolves when the token to send is known

  get token() {
    return this.own.token || this.shared.token;
  }

  get spares() {
    return this.spare.token.split(" ").filter(Boolean);
  }

  set spares(tokens) {
    this.spare.token = [...new Set(tokens)].slice(0, SPARES_MAX).join(" ");
  }

  get canOperate() {
    return ["operate", "deploy"].includes(this.me?.role);
  }

  /** Finds out which token counts, beginning with the `offered` one of a link. Checks take turns. */
  check(offered) {
    if (offered) this.offered.token = offered;
    return this.ready = this.ready.then(async () => {
      const me = await this.choose();
      if (me === undefined || JSON.stringify(me) === JSON.stringify(this.me)) return;
      this.me = me;
      this.dispatchEvent(new Event("change"));
    });
  }

  /** Resolves to the caller, to null if there is none, or to undefined if the server does not answer. */
  async choose() {
    const offered = this.offered.token;
    for (const token of new Set([offered, this.own.token, this.shared.token, ...this.spares].filter(Boolean))) {
      const me = await identify(token);
      if (me === undefined) return me;
      const ended = me ? [this.offered] : [this.offered, this.own, this.shared];
      for (const slot of ended) if (slot.token === token) slot.token = "";
      if (!me) {
        this.spares = this.spares.filter((spare) => spare !== token);
        continue;
      }
      if (token === offered) this.own.token = token;
      if (token === offered || !this.shared.token) await this.share(token, me);
      return me;
    }
    return identify(""); // a password or a login proxy needs no token here
  }

  /** Makes the accepted `token` of `me` the shared one, unless that allows more. */
  async share(token, me) {
    const shared = this.shared.token;
    const other = shared && shared !== token ? await identify(shared) : null;
    if (other === undefined || ROLES.indexOf(other?.role) > ROLES.indexOf(me.role)) {
      this.spares = [...this.spares, token];
    } else {
      this.spares = [other && shared, ...this.spares].filter((spare) => spare && spare !== token);
      this.shared.token = token;
    }
  }
}

export const authorization = (token) => (token ? { Authorization: `Bearer ${token}` } : {});

async function identify(token) {
  const answer = await fetch("/api/me", { headers: authorization(token) }).catch(() => null);
  if (answer?.ok) return answer.json().catch(() => undefined);
  return [401, 403].includes(answer?.status) ? null : undefined;
}

export const session = new Session();

addEventListener("storage", ({ key, newValue }) => key === NAME && newValue && session.check());
