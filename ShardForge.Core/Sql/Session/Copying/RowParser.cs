using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Copying;

/// <summary>Parses the bytes of COPY FROM into rows, without doing I/O.</summary>
internal abstract class RowParser(string tableName)
{
    /// <summary>The 1-based number of the line being read. In the binary format it counts rows.</summary>
    public long Line { get; protected set; } = 1;

    /// <summary>The line in which the last row ended.</summary>
    public long LineOfRow { get; protected set; }

    /// <summary>The indexes of the last row's fields that asked for their column's default.</summary>
    public List<int> Defaults { get; } = [];

    /// <summary>Takes the rows with a value that does not fit its column, or is null if such a row fails the load.</summary>
    public SkippedRows? Skipped { get; set; }

    /// <summary>Consumes one row and puts its values at the start of <paramref name="row"/>.</summary>
    /// <returns>False if the buffered input has no complete row.</returns>
    public abstract bool TryRead(CopyInput input, SqlValue[] row);

    public string Describe(long line) => $"COPY {tableName}, line {line}";

    public static SqlException BadFormat(string message, string? hint = null) => new(SqlState.BadCopyFormat, message) { Hint = hint };
}
