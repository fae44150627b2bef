namespace ShardForge.Tests.ExistingSite;

public sealed record Tenant(string Id, string ConnectionString);
