namespace ShardForge.Tests.Compatibility;

/// <summary>Writes to a node and records the content that it must have afterwards.</summary>
internal sealed class RecordedStore
{
    public SortedDictionary<string, string> Content { get; } = new(StringComparer.Ordinal);

    public List<EarlierContent> Earlier { get; } = [];

    public List<SortedDictionary<string, string>> Undecided { get; } = [];

    /// <summary>The node to write to. It is replaced after a restart.</summary>
    public required ShardForgeCluster Node { get; set; }

    public async Task PutAsync(string key, string value)
    {
        await Node.PutAsync(SampleValue.Bytes(key), SampleValue.Bytes(value));
        Content[key] = value;
    }

    public async Task DeleteAsync(string key)
    {
        await Node.DeleteAsync(SampleValue.Bytes(key));
        Content.Remove(key);
    }

    /// <summary>
    /// Commits the writes in one transaction. They are not recorded, because only the caller knows whether they must survive.
    /// </summary>
    public async Task CommitAsync(SortedDictionary<string, string> writes)
    {
        await using ShardForgeTransaction transaction = await Node.BeginTransactionAsync();
        foreach ((string key, string value) in writes)
            await transaction.PutAsync(SampleValue.Bytes(key), SampleValue.Bytes(value));
        await transaction.CommitAsync();
    }

    /// <summary>Writes one batch without recording it.</summary>
    public async Task WriteBatchAsync(SortedDictionary<string, string> writes)
    {
        WriteBatch batch = new();
        foreach ((string key, string value) in writes)
            batch.Put(SampleValue.Bytes(key), SampleValue.Bytes(value));
        await Node.WriteAsync(batch);
    }

    /// <summary>Records the current content as the expected result of a historical read at the current feed position.</summary>
    public async Task RememberAsync()
    {
        FeedPosition position = await Node.GetFeedPositionAsync();
        Earlier.Add(new EarlierContent(Convert.ToHexString(position.ToBytes()), new SortedDictionary<string, string>(Content, StringComparer.Ordinal)));
    }
}
