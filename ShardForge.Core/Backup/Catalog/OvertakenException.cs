namespace ShardForge.Backup.Catalog;

/// <summary>Another call has written to the chain meanwhile, so this one must begin again with a new timestamp.</summary>
internal sealed class OvertakenException(string name, IOException? refusal = null)
    : IOException($"{name} has been written by another node or call meanwhile.", refusal);
