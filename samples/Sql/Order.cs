namespace ShardForge.Samples.Shop;

/// <summary>A customer buys a product and the next one in the catalog, each in the same quantity.</summary>
internal sealed record Order(Guid Reference, int Customer, int Product, int Quantity);
