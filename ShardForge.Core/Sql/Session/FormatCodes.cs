using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session;

/// <summary>The format codes of a Bind message, which say whether each value is text or binary.</summary>
/// <remarks>With no code, all values are text. A single code applies to all values. <paramref name="areText"/> is null if all
/// codes are binary.</remarks>
internal readonly struct FormatCodes(int count, bool[]? areText)
{
    public static FormatCodes Binary { get; } = new(count: 1, areText: null);

    public int Count => count;

    public bool IsBinary(int index) => count > 0 && areText?[count == 1 ? 0 : index] != true;

    public bool Fits(int valueCount) => Count <= 1 || Count == valueCount;

    public void CheckResult(int columnCount)
    {
        if (!Fits(columnCount))
        {
            throw new SqlException(
                SqlState.ProtocolViolation, $"bind message has {Count} result formats but query has {columnCount} columns");
        }
    }
}
