package main

import (
	"maps"
	"slices"
	"strings"
	"time"

	"gomodules.xyz/jsonpatch/v2"
	admissionv1 "k8s.io/api/admission/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// Annotations that only admission may write: the name and UID of the creator, the request that last changed the spec, and who has last
// edited and decided, and when.
const (
	requestedBy    = "ichor.maesh.dev/requested-by"
	requestedByUID = "ichor.maesh.dev/requested-by-uid"
	requestID      = "ichor.maesh.dev/request-id"
	editedBy       = "ichor.maesh.dev/edited-by"
	editedAt       = "ichor.maesh.dev/edited-at"
	decidedBy      = "ichor.maesh.dev/decided-by"
	decidedAt      = "ichor.maesh.dev/decided-at"
)

var stampKeys = [...]string{requestID, requestedBy, requestedByUID, editedBy, editedAt, decidedBy, decidedAt}

// clock gives the time of an edit or a decision.
var clock = time.Now

// effect is what a request does to its object.
type effect struct{ changesSpec, edits, decides bool }

// stamps returns the required values, or "" for an annotation that must be absent. old is nil at creation.
func stamps(request *admissionv1.AdmissionRequest, old map[string]string, does effect) map[string]string {
	want := make(map[string]string, len(stampKeys))
	for _, key := range stampKeys {
		want[key] = old[key]
	}

	if request.Operation == admissionv1.Create {
		want[requestedBy], want[requestedByUID] = request.UserInfo.Username, request.UserInfo.UID
	}

	if does.changesSpec {
		want[requestID] = string(request.UID)
	}

	now := clock().UTC().Format(time.RFC3339)

	if does.edits {
		want[editedBy], want[editedAt] = request.UserInfo.Username, now
	}

	if does.decides {
		want[decidedBy], want[decidedAt] = request.UserInfo.Username, now
	}

	return want
}

// stamp returns the patch that sets the annotations. It does not compare two encoded objects like a Defaulter, which would cost more than
// all rules together.
func stamp(request *admissionv1.AdmissionRequest, now, old map[string]string, does effect) []jsonpatch.JsonPatchOperation {
	want := stamps(request, old, does)

	if now == nil {
		maps.DeleteFunc(want, func(_, value string) bool { return value == "" })

		if len(want) == 0 {
			return nil
		}

		return []jsonpatch.JsonPatchOperation{jsonpatch.NewOperation("add", "/metadata/annotations", want)}
	}

	var patch []jsonpatch.JsonPatchOperation

	for _, key := range stampKeys {
		path := "/metadata/annotations/" + strings.ReplaceAll(key, "/", "~1")
		value, there := now[key]

		switch {
		case want[key] == "" && there:
			patch = append(patch, jsonpatch.NewOperation("remove", path, nil))
		case want[key] != value:
			patch = append(patch, jsonpatch.NewOperation("add", path, want[key]))
		}
	}

	return patch
}

// validateStamps refuses annotations that the mutating webhook did not write. If it did not run, they may be missing. The ID and the time of
// its review are not known in the validating review, so any are accepted.
func validateStamps(request *admissionv1.AdmissionRequest, now, old map[string]string, does effect) field.ErrorList {
	want := stamps(request, old, does)

	forged := func(key string) bool {
		value, there := now[key]
		_, had := old[key]

		if key == requestID && does.changesSpec {
			_, isUUID := parseUUID(value)

			return there && !isUUID
		}

		if there && (key == editedAt && does.edits || key == decidedAt && does.decides) {
			_, err := time.Parse(time.RFC3339, value)

			return err != nil
		}

		return value != want[key] && (there || had)
	}

	if !slices.ContainsFunc(stampKeys[:], forged) {
		return nil
	}

	return field.ErrorList{field.Forbidden(field.NewPath("metadata", "annotations"),
		"what admission writes cannot be set or changed by hand: "+strings.Join(stampKeys[:], ", "))}
}
