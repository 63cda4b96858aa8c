//go:build kubernetes

// Package english keeps kubectl from loading its translations, which is a large part of each start. Go initialises packages in the order of
// their paths, so this one comes before the commands, whose help texts would load them.
package english

import "k8s.io/kubectl/pkg/util/i18n"

func init() {
	_ = i18n.SetLoadTranslationsFunc(func() error { return nil }) // fails only if they are loaded
}
