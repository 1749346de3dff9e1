// Starts headless Chromium for the tests.

const { execFileSync } = require("node:child_process");
const { chromium } = require("playwright-core");

const DISABLED_FEATURES = [
  // These take about a third of the CPU time: two hidden pages of the address bar, and a new frame for each navigation.
  "WebUIOmniboxPopup", "WebUIOmniboxAimPopup", "RenderDocument",
  // Playwright disables these too, but this list replaces its own.
  "AimEnabled", "AvoidCorsURLLoaderRestartOnRedirect", "AvoidUnnecessaryBeforeUnloadCheckSync",
  "BlockOriginHeaderModificationOnRedirect", "DestroyProfileOnBrowserClose", "DialMediaRouteProvider", "GlobalMediaControls",
  "HttpsUpgrades", "LensOverlay", "MediaRouter", "NetworkTimeServiceQuerying", "OptimizationHints", "PaintHolding",
  "ThirdPartyStoragePartitioning", "Translate",
];

module.exports = (name) =>
  chromium.launch({
    executablePath: execFileSync("which", [name], { encoding: "utf8" }).trim(),
    args: ["--disable-gpu", "--disable-quic", `--disable-features=${DISABLED_FEATURES.join(",")}`],
  });
