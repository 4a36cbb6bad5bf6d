count: 1
exports: {}
rations: {water: "40"}
