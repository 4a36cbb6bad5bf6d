// An empty program. Linking it with one whole module proves that the module needs no higher layer.
int main() { return 0; }
