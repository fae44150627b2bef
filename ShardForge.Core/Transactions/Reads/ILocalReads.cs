namespace ShardForge.Transactions.Reads;

/// <summary>Serves reads synchronously when this node leads the key's shard and nothing has to be waited for.</summary>
internal interface ILocalReads
{
    /// <summary>Reads the newest value of a key.</summary>
    /// <returns>False if the read has to go through the router.</returns>
    bool TryGetNow(ReadOnlySpan<byte> key, out byte[]? value);
}
