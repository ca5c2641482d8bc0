// A web server with the middleware for sessions, for the scenarios that all languages share. clients/scenarios/README.md has its protocol.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurehttp"
)

func main() {
	client, err := tenure.Connect(clientv3.Config{})
	if err != nil {
		log.Fatal(err)
	}
	store, err := client.NewWebSessionsIn("shop")
	if err != nil {
		log.Fatal(err)
	}
	sessions, err := tenurehttp.Sessions(store, tenurehttp.Options{})
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("GET /ready", func(http.ResponseWriter, *http.Request) {})
	http.Handle("POST /login", sessions(page(logIn)))
	http.Handle("POST /count", sessions(signedIn(increment)))
	http.Handle("GET /user", sessions(signedIn(describe)))
	http.Handle("POST /logout", sessions(page(logOut)))
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
}

type page func(*http.Request, *tenurehttp.Session) (string, error)

func (p page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	text, err := p(r, tenurehttp.From(r))
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprint(w, text)
}

func signedIn(p page) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if tenurehttp.From(r).User() == "" {
			http.Error(w, "nobody is signed in", http.StatusUnauthorized)
			return
		}
		p.ServeHTTP(w, r)
	}
}

func logIn(r *http.Request, session *tenurehttp.Session) (string, error) {
	if err := session.SignIn(r.Context(), r.FormValue("user")); err != nil {
		return "", err
	}
	return "", session.Set(r.Context(), "count", 0)
}

func increment(r *http.Request, session *tenurehttp.Session) (string, error) {
	var count int
	err := session.Change(r.Context(), func(content *tenure.WebContent) error {
		_, err := content.Decode("count", &count)
		content.Data["count"] = count + 1
		return err
	})
	return fmt.Sprint(count + 1), err
}

func describe(_ *http.Request, session *tenurehttp.Session) (string, error) {
	var count int
	_, err := session.Get("count", &count)
	return fmt.Sprintf("%s %d", session.User(), count), err
}

func logOut(r *http.Request, session *tenurehttp.Session) (string, error) {
	return "", session.SignOut(r.Context())
}
