namespace ShardForge.AspNetCore.SignalR;

/// <summary>Says which programs share their hubs with this one.</summary>
/// <param name="Database">The database that they have in common, or null if they have all of the host's databases in common.</param>
internal sealed record BackplaneScope(string? Database);
