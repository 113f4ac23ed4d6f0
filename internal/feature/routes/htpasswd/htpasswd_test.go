package htpasswd

import (
	"strings"
	"testing"
)

const password = "pä:ss"

// made has what Apache's htpasswd prints for the password, by its flag.
var made = map[string]string{
	"B": "$2y$05$E4qQ5.DVK0q0PjIpN/uLbOYfcaS6j3zn3B0wG2aLdQX6q6W4VshLG",
	"m": "$apr1$ibwhwXH/$ZBHeC8Qa6hhb9ftSUMNFX.",
	"s": "{SHA}bGkQtTTkOUsshX+8+f+zizTHrUw=",
	"2": "$5$oXc988tz.M1/R8B0$Ntu9ByrZUgdR5WEO5Xl.miGvYDn6GmYiTXKDRq3xbjC",
	"5": "$6$qOZRPCY5FkV6bKov$WXF5wdHyYbd5dKGHYydI8yRpdtlL3v9PpHPTqOPiHor.LZWzK9EgSGUoTqTN42XA/lCh.SfniUqbMJjCqnTyq/",
}

func TestMatch(t *testing.T) {
	file := "\ufeff# users\r\n\r\n"
	for name, hash := range made {
		file += name + ":" + hash + "\r\n"
	}
	users, err := Parse([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	for name, hash := range made {
		for range 2 { // the second time it is remembered
			if !users.Match(t.Context(), name, password) || users.Match(t.Context(), name, hash) ||
				users.Match(t.Context(), name, "") || users.Match(t.Context(), "nobody", password) {
				t.Errorf("user %s is judged wrongly", name)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	for file, want := range map[string]string{
		"":          "no user",
		"a:hunter2": "line 1: it is not NAME:HASH",
		"\nhunter2": "line 2",
		"a:" + strings.ReplaceAll(made["m"], "$", "$$"):      "dollar signs",
		"a:" + strings.Replace(made["B"], "$05$", "$31$", 1): "too slow",
		"a:$6$rounds=99999999999999999999$" + made["5"][3:]:  "too slow",
	} {
		if _, err := Parse([]byte(file)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want an error with %q", file, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, flag := range []string{"m", "s"} {
		f.Add("a:" + made[flag])
	}
	f.Fuzz(func(t *testing.T, file string) {
		if users, err := Parse([]byte(file)); err == nil && users.Match(t.Context(), "a", "another") {
			t.Errorf("%q admits a wrong password", file)
		}
	})
}

func TestJoinedAndMisencodedFiles(t *testing.T) {
	hash := made["5"]
	users, err := Parse([]byte("\ufeffann:" + hash + "\r\n\ufeffbob:" + hash + "\r\n"))
	if err != nil || !users.Match(t.Context(), "bob", password) {
		t.Errorf("the user of the second file can't log in: %v", err)
	}
	for _, file := range []string{"ren\xe9:" + hash, "ann:" + hash + "\rbob:" + hash} {
		if _, err := Parse([]byte(file)); err == nil {
			t.Errorf("%q is accepted", file)
		}
	}
}
