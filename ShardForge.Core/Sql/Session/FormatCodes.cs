using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session;

/// <summary>The format codes of a Bind message, which say whether each value is text or binary.</summary>
/// <remarks>With no code, all values are text. A single code applies to all values.</remarks>
internal readonly struct FormatCodes
{
    private readonly bool[]? _areBinary;

    public FormatCodes(bool[] areBinary) => _areBinary = areBinary;

    public static FormatCodes Binary { get; } = new([true]);

    public int Count => _areBinary?.Length ?? 0;

    public bool IsBinary(int index) => Count switch
    {
        0 => false,
        1 => _areBinary![0],
        _ => _areBinary![index],
    };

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
