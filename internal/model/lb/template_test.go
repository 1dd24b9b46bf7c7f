package lb

import (
	"slices"
	"testing"
)

func TestTemplateSplitsIntoTextAndVariables(t *testing.T) {
	got, err := Template("https://${host}/?price=$$1&next=${escaped.header.X-Next}").Parts()
	want := []TemplatePart{
		{Text: "https://"},
		{Variable: VariableHost},
		{Text: "/?price="},
		{Text: "$"},
		{Text: "1&next="},
		{Variable: VariableHeader, Name: "X-Next", Escaped: true},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %+v and the error %v, want %+v", got, err, want)
	}
}

func TestTemplateRejectsUnknownVariables(t *testing.T) {
	for _, template := range []Template{"$", "$host", "${host", "${}", "${secret}", "${header}", "${host.a}", "${header.a)%}"} {
		if parts, err := template.Parts(); err == nil {
			t.Errorf("%q: got %+v, want an error", template, parts)
		}
	}
}
