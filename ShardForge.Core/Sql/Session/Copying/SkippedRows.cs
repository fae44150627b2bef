using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Copying;

/// <summary>Decides which rows <c>on_error ignore</c> skips, and counts and reports them.</summary>
/// <remarks>As in PostgreSQL, a domain's constraints are part of reading a value, but those of the table still fail the load.</remarks>
internal sealed class SkippedRows(CopyOptions options, ValueCheck?[] domains, EvaluationRun run, SessionNotices notices)
{
    private long _count;
    private long _sentCount;

    /// <summary>Whether an error in reading a value is the value's fault, and not that of the node or of a cancellation.</summary>
    public static bool IsOfValue(SqlException error) => error.SqlState is not (['4', '0', ..] or ['5', '3' or '7' or '8', ..] or ['X', ..]);

    public bool FitsDomain(int index, SqlValue value)
    {
        try
        {
            domains[index]?.Invoke(value, run);
            return true;
        }
        catch (SqlException error) when (error is { SqlState: SqlState.CheckViolation or SqlState.NotNullViolation, DataTypeName: { } })
        {
            return false;
        }
    }

    /// <summary>Counts a row. <paramref name="value"/> is the text that does not fit, or null for NULL.</summary>
    /// <exception cref="SqlException">22P02: there are more than <c>reject_limit</c> such rows.</exception>
    public void Add(long line, Column column, string? value)
    {
        if (options.Verbosity == CopyVerbosity.Verbose)
        {
            notices.Add("NOTICE", SqlState.Success, $"skipping row due to data type incompatibility at line {line} "
                + $"for column \"{column.Name}\": {(value is null ? "null input" : $"\"{value}\"")}");
        }

        if (++_count > options.RejectLimit)
        {
            throw new SqlException(SqlState.InvalidText,
                $"skipped more than REJECT_LIMIT ({options.RejectLimit}) rows due to data type incompatibility");
        }
    }

    /// <summary>Sends the notices so far, which would otherwise pile up in memory.</summary>
    public ValueTask SendAsync(CancellationToken cancellationToken)
    {
        if (options.Verbosity != CopyVerbosity.Verbose || _sentCount == _count)
            return default;
        _sentCount = _count;
        return notices.SendAsync(cancellationToken);
    }

    public void Complete()
    {
        if (_count > 0 && options.Verbosity != CopyVerbosity.Silent)
        {
            notices.Add("NOTICE", SqlState.Success,
                $"{_count} {(_count == 1 ? "row was" : "rows were")} skipped due to data type incompatibility");
        }
    }
}
