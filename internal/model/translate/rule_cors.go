package translate

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// convertCORS validates and converts the rule's CORS policy, which tells browsers which other origins may
// call it. An error makes the rule refuse its requests.
func (c *ruleConverter) convertCORS() error {
	in := c.in.CORS
	if in == nil {
		return nil
	}
	if !isPrintable(in.AllowMethods + in.AllowHeaders + in.ExposeHeaders) {
		return errors.New("a CORS method or header has a character that is not ASCII; correct it")
	}
	for _, origin := range in.AllowOrigins {
		if !isPrintable(origin) || strings.Count(origin, "*") > 1 {
			return fmt.Errorf("the CORS origin %q has several wildcards or a character that is not ASCII; correct it", origin)
		}
	}

	c.out.CORS = &lb.CORS{
		AllowOrigins:        in.AllowOrigins,
		OriginDepth:         WildcardDepth(in.WildcardDepth),
		AllowMethods:        in.AllowMethods,
		AllowHeaders:        in.AllowHeaders,
		ExposeHeaders:       in.ExposeHeaders,
		AllowCredentials:    in.AllowCredentials,
		MaxAge:              time.Duration(in.MaxAgeSeconds) * time.Second,
		AnswerAllPreflights: in.AnswerAllPreflights,
		IngressStyle:        in.Style == v1alpha1.CORSIngress,
	}
	return nil
}
