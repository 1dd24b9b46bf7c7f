package lb

// DrawConfig generates a random Config.
var DrawConfig = drawConfig
