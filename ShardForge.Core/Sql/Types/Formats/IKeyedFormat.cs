namespace ShardForge.Sql.Types.Formats;

/// <summary>A format whose values are stored in keys as a sort key. The key is never decoded, because the row also has the value.</summary>
internal interface IKeyedFormat
{
    /// <summary>Returns bytes that compare as <see cref="TypeFormat.Compare"/> compares the values. They are stored on disk.</summary>
    byte[] KeyOf(SqlValue value);
}
