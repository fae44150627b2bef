using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire.Queries;

/// <summary>The format codes of a Bind message, which say whether each value is text or binary.</summary>
/// <remarks>With no code, all values are text. A single code applies to all values.</remarks>
internal readonly struct FormatCodes
{
    private readonly bool[]? _areBinary;

    private FormatCodes(bool[] areBinary) => _areBinary = areBinary;

    public static FormatCodes Binary { get; } = new([true]);

    public int Count => _areBinary?.Length ?? 0;

    public static FormatCodes Read(ref MessageBody body)
    {
        int count = body.ReadInt16();
        if (count == 0)
            return default;
        bool[] areBinary = new bool[count];
        for (int i = 0; i < count; i++)
        {
            int code = body.ReadInt16();
            areBinary[i] = code is 0 or 1
                ? code == 1 : throw new SqlException(SqlState.InvalidParameterValue, $"unsupported format code: {code}");
        }

        return new FormatCodes(areBinary);
    }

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
