package main

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"strings"

	"github.com/quickfixgo/quickfix"
	"github.com/quickfixgo/quickfix/config"
	"github.com/quickfixgo/quickfix/datadictionary"
)

// rules has the parts of a session that parse and validate. QuickFIX/Go exports no session.
type rules struct {
	transport, application *datadictionary.DataDictionary
	validator              quickfix.Validator
}

func judge(input *bufio.Scanner) {
	known := map[string]rules{}
	for input.Scan() {
		path, message, _ := strings.Cut(input.Text(), " ")
		if _, found := known[path]; !found {
			known[path] = rulesOf(path)
		}
		fmt.Println(known[path].verdict(must(hex.DecodeString(message))))
	}
}

func settingsIn(path string) *quickfix.Settings {
	return must(quickfix.ParseSettings(bytes.NewReader(must(os.ReadFile(path)))))
}

func rulesOf(path string) (made rules) {
	for id, session := range settingsIn(path).SessionSettings() {
		dictionary := func(key string) *datadictionary.DataDictionary {
			return must(datadictionary.Parse(must(session.Setting(key))))
		}
		flag := func(key string, usual bool) bool {
			if !session.HasSetting(key) {
				return usual
			}
			return must(session.BoolSetting(key))
		}
		if id.IsFIXT() {
			made.transport = dictionary(config.TransportDataDictionary)
			made.application = dictionary(config.AppDataDictionary)
		} else {
			made.application = dictionary(config.DataDictionary)
		}
		made.validator = quickfix.NewValidator(quickfix.ValidatorSettings{
			CheckFieldsOutOfOrder:     flag(config.ValidateFieldsOutOfOrder, true),
			CheckFieldsHaveValues:     flag(config.ValidateFieldsHaveValues, true),
			RejectInvalidMessage:      flag(config.RejectInvalidMessage, true),
			AllowUnknownMessageFields: flag(config.AllowUnknownMessageFields, false),
			CheckUserDefinedFields:    flag(config.CheckUserDefinedFields, true),
		}, made.application, made.transport)
	}
	return made
}

func (r rules) verdict(raw []byte) string {
	message := quickfix.NewMessage()
	err := quickfix.ParseMessageWithDataDictionary(message, bytes.NewBuffer(raw), r.transport, r.application)
	if err != nil {
		return fmt.Sprintf("%q", err)
	}
	reject := r.validator.Validate(message)
	if reject == nil {
		return "ok"
	}
	if tag := reject.RefTagID(); tag != nil {
		return fmt.Sprintf("%v, field=%d", reject, *tag)
	}
	return reject.Error()
}
