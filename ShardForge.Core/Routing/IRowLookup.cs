namespace ShardForge.Routing;

/// <summary>What a shard's leader does with the entries of a <see cref="LookupProgram"/>. One thread uses it.</summary>
internal interface IRowLookup
{
    /// <summary>Whether the entries point to rows in their own slot. If not, the entries are the rows.</summary>
    bool FetchesRows { get; }

    byte[] RowKeyOf(ReadOnlySpan<byte> entryKey);

    /// <summary>Returns whether the asking node certainly has no use for a row. That node still tests the rows that it gets.</summary>
    bool Rejects(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);
}
