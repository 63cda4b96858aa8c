// The entry point of the web UI. It connects to Ichor's server and renders the app.

import "@mantine/core/styles.css";
import "./style.css";
import { Card, MantineProvider, createTheme } from "@mantine/core";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { App } from "./App";
import { connect, start } from "./api/live";

const theme = createTheme({
  defaultRadius: "md",
  components: { Card: Card.extend({ defaultProps: { withBorder: true, padding: "lg" } }) },
});

void start();
addEventListener("hashchange", () => void start());
document.addEventListener("visibilitychange", connect);

// Mantine would add its CSS variables and global classes as inline style elements, which the
// content security policy forbids. Both are therefore switched off, and style.css defines the
// colours.
createRoot(document.getElementById("root") ?? document.body).render(
  <StrictMode>
    <MantineProvider theme={theme} defaultColorScheme="auto" withCssVariables={false} withGlobalClasses={false}>
      <App />
    </MantineProvider>
  </StrictMode>,
);
