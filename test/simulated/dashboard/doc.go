// Package dashboard tests the dashboard command in headless Chromium, against a running fleet. To
// keep screenshots, set FAIRLEAD_SCREENSHOTS to a directory.
package dashboard
