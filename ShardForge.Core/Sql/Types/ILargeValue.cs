namespace ShardForge.Sql.Types;

/// <summary>What a function can know about a value that is stored apart from its row, and has not been read.</summary>
internal interface ILargeValue
{
    int StoredBytes { get; }
}
