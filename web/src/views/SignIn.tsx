// The sign-in form. It accepts a Kubernetes token only over HTTPS. Over HTTP, it just shows why the
// user is not signed in.

import { Button, Card, Group, Stack, Text, TextInput, Title } from "@mantine/core";
import { useState, type JSX } from "react";
import { token } from "../api/client";
import { connect, useLive } from "../api/live";
import { Note } from "../components/Page";
import logo from "../logo.svg";

export function SignIn(): JSX.Element {
  const { signIn: signInReason } = useLive();
  const [typedToken, setTypedToken] = useState("");
  const acceptsToken = location.protocol === "https:";
  return (
    <Card maw={460} mx="auto" mt="12vh" w="100%" p="xl">
      <form
        onSubmit={(event) => {
          event.preventDefault();
          token.paste(typedToken);
          setTypedToken("");
          connect();
        }}
      >
        <Stack>
          <Group gap="xs">
            <img src={logo} alt="" width={32} height={32} />
            <Title size="h2">Sign in to Ichor</Title>
          </Group>
          {token.get() || !acceptsToken ? (
            <Note tone="waiting" role="alert">
              {signInReason}
            </Note>
          ) : (
            <Text size="sm">Ichor sends every call with your own Kubernetes token, so you can do what kubectl lets you do.</Text>
          )}
          {acceptsToken && (
            <>
              <TextInput
                type="password"
                label="Token"
                description="From your identity provider, or from kubectl create token. It stays in this tab."
                required
                autoComplete="off"
                value={typedToken}
                onChange={(event) => setTypedToken(event.target.value)}
              />
              <Button type="submit">Sign in</Button>
              <Text size="xs" c="dimmed">
                Behind a login proxy, reload the page instead.
              </Text>
            </>
          )}
        </Stack>
      </form>
    </Card>
  );
}
