using ShardForge.Sql.Language;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Copying;

/// <summary>Turns the bytes of COPY FROM into rows. Does no I/O.</summary>
internal abstract class RowParser(string tableName)
{
    private const string BadCopyFormat = "22P04";

    /// <summary>The line that is being read, from 1; of the binary format, the row.</summary>
    public long Line { get; protected set; } = 1;

    /// <summary>The line in which the last row ended.</summary>
    public long LineOfRow { get; protected set; }

    /// <summary>The fields of the last row that ask for their column's default; empty: none does.</summary>
    public List<int> Defaults { get; } = [];

    /// <summary>Consumes one row and puts its values at the start of <paramref name="row"/>.</summary>
    /// <returns>False: the input holds no whole row now.</returns>
    public abstract bool TryRead(CopyInput input, SqlValue[] row);

    public string Describe(long line) => $"COPY {tableName}, line {line}";

    public static SqlException BadFormat(string message, string? hint = null) => new(BadCopyFormat, message) { Hint = hint };
}
