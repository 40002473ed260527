"""How persons log in to the pages: passwords, second factors, an OpenID provider."""
