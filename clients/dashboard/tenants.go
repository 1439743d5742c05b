package main

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// split separates the expressions about tenants, whose series exist only in a cluster that has some.
func split(expressions []string) (others, ofTenants []string) {
	for _, expression := range expressions {
		if strings.Contains(expression, "kontiki_tenant") {
			ofTenants = append(ofTenants, expression)
		} else {
			others = append(others, expression)
		}
	}
	return others, ofTenants
}

// askWithTenant creates a tenant, and writes to it until the members have counted its calls, which they do every ten seconds.
func askWithTenant(endpoints, panels, rules []string, own *own) error {
	if len(panels) == 0 || len(rules) == 0 {
		return fmt.Errorf("no panel or no rule is about tenants")
	}
	tenant := endpoints[0] + "/tenants/shop"
	if err := send(http.MethodPut, tenant, ""); err != nil {
		return err
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Second) {
		err := send(http.MethodPost, tenant+"/etcd/v3/kv/put", `{"key": "YQ==", "value": "YQ=="}`)
		if err == nil {
			err = ask(endpoints, ownJob, panels, rules, own)
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

func send(method, url, body string) error {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, text)
	}
	return nil
}
