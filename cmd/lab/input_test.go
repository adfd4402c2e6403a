//go:build browser

package main

import (
	"fmt"
	"testing"
)

// mouse sends an event of the mouse to the middle of an element.
func (b *browser) mouse(element string, event is) {
	b.t.Helper()
	at := b.value("{ const r = " + element + ".getBoundingClientRect(); [r.x + r.width / 2, r.y + r.height / 2] }").([]any)
	event["x"], event["y"] = at[0], at[1]
	b.call("Input.dispatchMouseEvent", event, nil)
}

func leftButton(action string) is { return is{"type": action, "button": "left", "clickCount": 1} }
func wheel(pixels int) is         { return is{"type": "mouseWheel", "deltaX": 0, "deltaY": pixels} }

// openBusy opens a lab whose list of messages is full, and moves.
func (b *browser) openBusy(t *testing.T, width, height int) {
	t.Helper()
	b.open(t, open(t), width, height, "light")
	for _, key := range "wwpp" {
		b.key(string(key))
	}
	b.until("the list is full", "list.scrollTop > 50")
}

func (b *browser) waitForMessages() {
	b.t.Helper()
	b.until("more messages arrive", fmt.Sprint("lastID > 20 + ", b.value("lastID")))
}

const newestIsVisible = "list.lastChild.getBoundingClientRect().bottom <= Math.min(innerHeight, list.getBoundingClientRect().bottom) + 1"

func testSpace(t *testing.T, b *browser) {
	b.open(t, open(t), 1280, 800, "light")
	b.mouse("buttons.slow", leftButton("mousePressed"))
	b.mouse("buttons.slow", leftButton("mouseReleased"))
	b.until("a click starts a scenario", "state.Scenario == 'slow'")
	b.key(" ")
	b.until("space pauses", "state.Paused")
	b.call("Input.dispatchKeyEvent", is{"type": "keyDown", "key": "Tab", "windowsVirtualKeyCode": 9}, nil)
	b.key(" ")
	b.until("Tab and space press the next button", "state.Scenario == 'lost'")
}

func testClick(t *testing.T, b *browser) {
	b.openBusy(t, 1280, 800)
	b.value("list.addEventListener('mousedown', e => window.clicked = e.target.closest('li'))")
	b.mouse("list", leftButton("mousePressed"))
	b.waitForMessages()
	b.mouse("list", leftButton("mouseReleased"))
	b.until("the message that was under the mouse is selected", "selected.li == clicked")
}

func testWheel(t *testing.T, b *browser) {
	b.openBusy(t, 1280, 800)
	b.mouse("list", wheel(-1))
	b.until("the list stops following", "list.scrollHeight - list.scrollTop > 2 * list.clientHeight")
	b.value("select(rows[5])")
	const place = "`${list.scrollTop} pixels down, with event ${selected.ID} selected`"
	before := b.value(place)
	b.resize(1280, 760)
	b.value("document.dispatchEvent(new Event('visibilitychange'))") // as on a return from another tab
	b.waitForMessages()
	if after := b.value(place); after != before {
		t.Errorf("the list was %v, and is now %v", before, after)
	}
	b.value("list.scrollTop += 40") // as the browser does, before it tells the page of the wheel
	b.waitForMessages()
	if b.value(newestIsVisible) != false {
		t.Error("a short scroll down has jumped to the end")
	}
	b.mouse("list", wheel(10000))
	for _, height := range []int{760, 900, 650} {
		b.resize(1280, height)
		b.waitForMessages()
		b.until("the list follows again", newestIsVisible)
	}
}

// zoom zooms all pages as Ctrl and + do. The DevTools protocol has no method for that, but the page of the settings has.
func (b *browser) zoom(factor float64) {
	b.t.Helper()
	page := b.session
	b.session = b.settings
	b.until("the settings are open", "'settingsPrivate' in chrome")
	b.value(fmt.Sprintf("chrome.settingsPrivate.setDefaultZoom(%v)", factor))
	b.session = page
	b.until("the page is zoomed", fmt.Sprintf("Math.abs(devicePixelRatio - %v) < 0.01", factor))
}

func testZoom(t *testing.T, b *browser) {
	b.openBusy(t, 1280, 800)
	defer b.zoom(1)
	for _, factor := range []float64{0.9, 1, 1.1, 1} { // at 1.1, the layout is narrow
		b.zoom(factor)
		b.waitForMessages()
		b.until("the list still follows", "following && isAtEnd()")
	}
	b.key(" ")
	b.until("both actors are held", "document.querySelectorAll('li.held').length == 2")
	b.value("list.onscrollend = () => window.scrolled = true; list.scrollTop -= 300")
	b.until("the list is scrolled up", "window.scrolled")
	b.zoom(1.1)
	b.key(" ")
	b.waitForMessages()
	if b.value("following || isAtEnd()") != false {
		t.Error("zooming has thrown the list to its end")
	}
}

func testSizes(t *testing.T, b *browser) {
	b.openBusy(t, 1366, 650)
	b.screenshot("low")
	if b.value(newestIsVisible) != true {
		t.Error("a low window hides the newest message")
	}
	b.resize(720, 1000)
	b.screenshot("narrow")
	if b.value("document.documentElement.scrollWidth > document.documentElement.clientWidth") != false {
		t.Error("a narrow window scrolls sideways")
	}
}
