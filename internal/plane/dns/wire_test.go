package dns

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	mdns "github.com/miekg/dns"

	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/spec"
)

func packed(m *mdns.Msg) []byte { return framed(m)[2:] }

func serverOf(t *testing.T, v *spec.View) *Server {
	s := NewServer(Config{})
	t.Cleanup(s.Close)
	s.SetZone(NewZone(v, ZoneOptions{}))
	return s
}

func TestAnswersToOddQuestions(t *testing.T) {
	golden, s := goldentest.Open(t), serverOf(t, sample())
	rule := func(name string, in []byte) {
		text := "dropped"
		if req, code := parse(in); code != drop {
			out, _ := s.answer(both, req, code)
			m := new(mdns.Msg)
			if err := m.Unpack(pack(out, udpSize(req), make([]byte, maxUDP))); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			text = fmt.Sprintf("ID %#x, opcode %d, %d questions: %s", m.Id, m.Opcode, len(m.Question), textOf(m))
		}
		golden.Check(name, text)
	}
	web := func(changes ...func(*mdns.Msg)) []byte { return packed(question("web.", changes...)) }
	record := []mdns.RR{addressRR("x.", ip("10.0.0.1"), mdns.TypeA)}
	status := func(m *mdns.Msg) { m.Opcode, m.RecursionDesired = mdns.OpcodeStatus, false }
	rule("the flags of a question return", web(unchecked, edns(true)))
	rule("less than a header", web()[:11])
	rule("only a header", web()[:12])
	rule("an answer", web(func(m *mdns.Msg) { m.Response = true }))
	rule("half a name", web()[:14])
	rule("another opcode", web(status))
	rule("half a name with another opcode", web(status)[:14])
	rule("two questions", web(func(m *mdns.Msg) { m.Question = append(m.Question, m.Question...) }))
	rule("an answer record", web(func(m *mdns.Msg) { m.Answer = record }))
	rule("an authority record", web(func(m *mdns.Msg) { m.Ns = record }))
	rule("an additional record", web(func(m *mdns.Msg) { m.Extra = record }))
	rule("two OPT records", web(edns(false), edns(false)))
	rule("an OPT record with a name", web(edns(false), func(m *mdns.Msg) { m.Extra[0].Header().Name = "x." }))
	rule("another version of EDNS", web(edns(true), func(m *mdns.Msg) { m.IsEdns0().SetVersion(1) }))
	rule("another class", web(func(m *mdns.Msg) { m.Question[0].Qclass = mdns.ClassCHAOS }))
	for _, qtype := range []uint16{0, mdns.TypeAXFR, mdns.TypeIXFR, mdns.TypeOPT, mdns.TypeTSIG, mdns.TypeTKEY, mdns.TypeMAILA, mdns.TypeMAILB} {
		rule("the type "+mdns.TypeToString[qtype], web(ofType(qtype)))
	}
	golden.Check("the SOA record", strings.Join(strings.Fields(soa("shoal.").String()), " "))
}

func TestAnswersFitTheAskersSize(t *testing.T) {
	for _, c := range []struct{ records, text, size, want int }{
		{30, 0, 512, 30}, {31, 0, 512, 30}, {31, 0, 515, 31}, {400, 0, 4096, 254}, {2, 230, 512, 2}, {3, 230, 512, 2},
	} {
		m := reply(question("a."))
		for range c.records {
			rr := addressRR("a.", ip("10.0.0.1"), mdns.TypeA)
			if c.text > 0 {
				rr = &mdns.TXT{Hdr: header("a.", mdns.TypeTXT), Txt: []string{strings.Repeat("x", c.text)}}
			}
			m.Answer = append(m.Answer, rr)
		}
		got := new(mdns.Msg)
		if err := got.Unpack(pack(m, c.size, make([]byte, maxUDP))); err != nil || len(got.Answer) != c.want || got.Truncated != (c.want < c.records) {
			t.Errorf("%+v: %d records, truncated %t, %v", c, len(got.Answer), got.Truncated, err)
		}
	}
	for asked, want := range map[uint16]int{100: 512, 1000: 1000, 9000: 4096} {
		if got := udpSize(new(mdns.Msg).SetEdns0(asked, false)); got != want {
			t.Errorf("an asker that takes %d bytes gets %d", asked, got)
		}
	}
}

// TestQuickKnowsWhatItAnswers changes each bit of some questions, and cuts them. The quick path answers as the slow
// one does, or leaves the question to it.
func TestQuickKnowsWhatItAnswers(t *testing.T) {
	v := sample()
	long := strings.Repeat(strings.Repeat("a", 63)+".", 3) + strings.Repeat("b", 61)
	v.Endpoints = append(v.Endpoints, spec.Endpoint{Task: "u", TaskName: "az09-_.x", Network: "netA", State: spec.EndpointActive, Addrs: addrs("10.0.1.50 fd00::50 ::ffff:10.0.1.51"),
		Aliases: []string{"a`", "a{", "a/", "a:", "a@", "a[", "", long, long + "b", strings.Repeat("c", 64)}})
	s, golden := serverOf(t, v), goldentest.Open(t)
	var buffers scratch
	quick := func(in []byte) bool {
		out := s.Zone().quick(both, slices.Clip(in), &buffers)
		if out != nil && !sameAnswer(t, out, slowly(s, both, in)) {
			t.Errorf("the two paths answer %x differently", in)
		}
		return out != nil
	}
	for i, in := range [][]byte{packed(question("AZ09-_.x.")), packed(question("az09-_.x.", ofType(mdns.TypeAAAA), edns(true), unchecked)), packed(question("empty.", edns(false)))} {
		harmless := make([]byte, len(in))
		for at := range in {
			for bit := byte(1); bit != 0; bit <<= 1 {
				changed := slices.Clone(in)
				if changed[at] ^= bit; quick(changed) {
					harmless[at] |= bit
				}
			}
			if quick(in[:at]) {
				t.Errorf("the first %d bytes of %x get an answer", at, in)
			}
		}
		if !quick(in) || quick(append(in, 0)) {
			t.Errorf("%x gets no answer, or it does with a further byte", in)
		}
		golden.Check(fmt.Sprintf("question %d, and the bits that may change", i+1), fmt.Sprintf("% x\n% x", in, harmless))
	}
	for name, want := range map[string]bool{"a`": false, "a{": false, "a/": false, "a:": false, "a@": false, "a[": false, "": false,
		long: true, long + "b": false, strings.Repeat("c", 64): false} {
		in := packed(question("."))[:headerLen]
		for label := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '.' }) {
			in = append(append(in, byte(len(label))), label...)
		}
		if quick(append(in, 0, 0, 1, 0, 1)) != want {
			t.Errorf("the name %q is answered quickly: %t", name, !want)
		}
	}
	var counted tally
	for _, qtype := range []uint16{mdns.TypeA, mdns.TypeAAAA, mdns.TypeAAAA} {
		counted.add(packed(question("az09-_.x.", ofType(qtype))))
	}
	if counted != (tally{1, 2}) {
		t.Errorf("one question for A and two for AAAA count as %v", counted)
	}
	if negative := packed(question(long+".", ofType(mdns.TypeAAAA), edns(false))); !quick(negative) {
		t.Error("a long name with EDNS isn't answered quickly")
	}
}

func TestQuickAnswersFitAndAreShuffled(t *testing.T) {
	for _, c := range []struct {
		replicas int
		size     uint16 // 0: without EDNS
		want     bool
	}{{29, 0, true}, {30, 0, false}, {29, 100, true}, {30, 513, true}, {30, 512, false}, {253, 9000, true}, {254, 9000, false}} {
		v := sample()
		for i := range c.replicas {
			v.Endpoints = append(v.Endpoints, spec.Endpoint{Task: fmt.Sprint("u", i), Network: "netA", State: spec.EndpointActive,
				Addrs: addrs(fmt.Sprint("10.0.9.", i)), Aliases: []string{"many"}})
		}
		v.Sort()
		s, m := serverOf(t, v), question("many.")
		if c.size > 0 {
			m.SetEdns0(c.size, false)
		}
		a, b := s.Zone().quick(both, packed(m), new(scratch)), s.Zone().quick(both, packed(m), new(scratch))
		if (a != nil) != c.want || c.want && (bytes.Equal(a, b) || !sameAnswer(t, a, slowly(s, both, packed(m)))) {
			t.Errorf("%+v: answered quickly: %t, twice in the same order: %t", c, a != nil, bytes.Equal(a, b))
		}
	}
}

func TestMixCaseChangesEachLetterAndNothingElse(t *testing.T) {
	name := strings.Repeat("azAZ@[`{09-.", 12)
	var changed [144]int
	for range 100 {
		mixed := mixCase(name)
		for i := range mixed {
			if mixed[i] != name[i] {
				changed[i]++
			}
		}
		if !strings.EqualFold(mixed, name) {
			t.Fatalf("%s becomes %s", name, mixed)
		}
	}
	for i, n := range changed {
		if letter := i%12 < 4; letter && (n == 0 || n == 100) || !letter && n > 0 {
			t.Errorf("the %q at %d changed %d times of 100", name[i], i, n)
		}
	}
	if long := mixCase(strings.Repeat("a", 128)); long[:63] == long[64:127] {
		t.Errorf("the case repeats in %s", long)
	}
}
