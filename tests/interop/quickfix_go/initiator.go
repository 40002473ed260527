package main

import (
	"bufio"
	"encoding/json"
	"fmt"

	"github.com/quickfixgo/quickfix"
	filelog "github.com/quickfixgo/quickfix/log/file"
	filestore "github.com/quickfixgo/quickfix/store/file"
)

const msgTypeTag = 35

type request struct {
	Type   string   `json:"type"`
	Fields [][2]any `json:"fields"`
}

func initiate(path string, input *bufio.Scanner) {
	settings := settingsIn(path)
	logs := must(filelog.NewLogFactory(settings))
	initiator := must(quickfix.NewInitiator(teller{}, filestore.NewStoreFactory(settings), settings, logs))
	check(initiator.Start())
	defer initiator.Stop()
	for input.Scan() {
		var asked request
		check(json.Unmarshal(input.Bytes(), &asked))
		message := quickfix.NewMessage()
		message.Header.SetString(msgTypeTag, asked.Type)
		for _, field := range asked.Fields {
			message.Body.SetString(quickfix.Tag(field[0].(float64)), field[1].(string))
		}
		for id := range settings.SessionSettings() {
			check(quickfix.SendToTarget(message, id))
		}
	}
}

// teller prints what the engine gives to its application.
type teller struct{}

func tell(event, message string) {
	fmt.Printf("%s\n", must(json.Marshal(map[string]string{"event": event, "message": message})))
}

func (teller) OnCreate(quickfix.SessionID)                       {}
func (teller) OnLogon(quickfix.SessionID)                        { tell("logon", "") }
func (teller) OnLogout(quickfix.SessionID)                       { tell("logout", "") }
func (teller) ToAdmin(*quickfix.Message, quickfix.SessionID)     {}
func (teller) ToApp(*quickfix.Message, quickfix.SessionID) error { return nil }

func (teller) FromAdmin(message *quickfix.Message, _ quickfix.SessionID) quickfix.MessageRejectError {
	tell("admin", message.String())
	return nil
}

func (teller) FromApp(message *quickfix.Message, _ quickfix.SessionID) quickfix.MessageRejectError {
	tell("app", message.String())
	return nil
}
