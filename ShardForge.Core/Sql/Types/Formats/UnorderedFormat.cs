namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of a type that has no comparison operators, such as <c>point</c>.</summary>
/// <remarks>Rows and arrays that contain such values are still compared, and so are the keys of caches. Their texts decide then.</remarks>
internal abstract class UnorderedFormat : TypeFormat
{
    public sealed override bool HasOrder => false;

    public sealed override int Compare(SqlValue left, SqlValue right) => string.CompareOrdinal(TextOf(left), TextOf(right));

    public sealed override int Hash(SqlValue value) => TextOf(value).GetHashCode(StringComparison.Ordinal);

    private string TextOf(SqlValue value) => Format(value, EvaluationContext.Default);
}
