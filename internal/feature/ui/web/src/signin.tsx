// Signing in and out.
import { useEffect, useState } from "preact/hooks";
import { call, messageOf, post, sessionKey, SIGNED_OUT } from "./api";
import { useSubmit } from "./hooks";
import { Command, Failure } from "./parts";
import type { Rights } from "./rights";

/** Without a scope, nobody is signed in, and `why` may give the reason. */
interface Session extends Rights {
  why?: string;
}

async function enter(proof: { token: string } | { code: string }): Promise<Session> {
  const { key, ...session } = await post<Session & { key: string }>("/api/session", proof);
  sessionKey.set(key);
  return session;
}

const codeInLink = () => /^#code=(\w+)$/.exec(location.hash)?.[1];

/** Signs in with the link of 'shoal ui', or else continues the browser's session. */
async function resume(): Promise<Session> {
  const code = codeInLink();
  let session: Session = {};
  if (code) {
    location.replace("#/");
    session = await enter({ code }).catch((error) => ({ why: messageOf(error) }));
  }
  if (session.scope || !sessionKey.get()) return session;
  return call<Session>("/api/session").catch(() => session);
}

export function useSession() {
  const [session, setSession] = useState<Session>();
  useEffect(() => {
    resume().then(setSession);
    addEventListener("hashchange", () => codeInLink() && resume().then(setSession));
    addEventListener(SIGNED_OUT, () => setSession({ why: "Your session has ended. Sign in again." }));
  }, []);
  const signIn = (token: string) => enter({ token }).then(setSession);
  const signOut = async () => {
    await call("/api/session", { method: "DELETE" }).catch(() => {}); // useless without the key anyway
    sessionKey.set("");
    setSession({});
  };
  return { session, signIn, signOut };
}

export function SignIn({ signIn, why }: { signIn: (token: string) => Promise<void>; why?: string }) {
  const { submit, busy, error } = useSubmit(({ token }) => signIn(token));
  return (
    <main class="signin">
      <h1>
        <img src="/icon.svg" alt="" width="24" height="24" /> Shoal
      </h1>
      <form class="card" onSubmit={submit}>
        <label>
          Token
          <input
            name="token"
            type="password"
            autocomplete="current-password"
            required
            autofocus
            placeholder="SHOAL-UI-…"
          />
        </label>
        <button class="main" aria-disabled={busy}>
          Sign in
        </button>
        <Failure text={error || why} />
      </form>
      <p class="dim">
        On a manager, <Command text="shoal token ui" /> prints the token. The one of{" "}
        <Command text="shoal token ui --read-only" /> can't change anything. A user signs in with the one of{" "}
        <Command text="shoal token ui --personal" />.
      </p>
    </main>
  );
}
