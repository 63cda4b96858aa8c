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

// The content security policy allows no inline style elements, so style.css has the colours.
createRoot(document.getElementById("root") ?? document.body).render(
  <StrictMode>
    <MantineProvider theme={theme} defaultColorScheme="auto" withCssVariables={false} withGlobalClasses={false}>
      <App />
    </MantineProvider>
  </StrictMode>,
);
