using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>A row of <c>pg_stat_statements</c>, of one node or summed over several. Times are in milliseconds. Not thread-safe.</summary>
internal sealed record StatementTotals(uint UserOid, string User, long QueryId, string Query)
{
    public DatabaseId Database { get; init; }

    /// <summary>The database's name at the first call.</summary>
    public string? DatabaseName { get; init; }

    public long Calls { get; set; }

    public double Time { get; set; }

    /// <summary>The sum of the squared durations. Unlike the variance, it can be added over nodes.</summary>
    public double Squares { get; set; }

    public double Min { get; set; }

    public double Max { get; set; }

    public long Rows { get; set; }

    public long RowsRead { get; set; }

    public long RoundTrips { get; set; }

    public long Retries { get; set; }

    public double GetMean() => Time / Calls;

    public double GetDeviation() => Math.Sqrt(Math.Max(0, (Squares / Calls) - (GetMean() * GetMean())));

    /// <summary>Adds executions that each took <paramref name="time"/>.</summary>
    public void Add(long calls, double time, long rows, long rowsRead)
    {
        (Min, Max) = (Calls == 0 ? time : Math.Min(Min, time), Math.Max(Max, time));
        Calls += calls;
        Time += calls * time;
        Squares += calls * time * time;
        Rows += rows;
        RowsRead += rowsRead;
    }

    /// <summary>Returns the sum of the totals that several nodes have for one statement.</summary>
    public static StatementTotals Sum(IEnumerable<StatementTotals> parts) => parts.Aggregate(static (sum, other) => sum with
    {
        DatabaseName = sum.DatabaseName ?? other.DatabaseName,
        Calls = sum.Calls + other.Calls,
        Time = sum.Time + other.Time,
        Squares = sum.Squares + other.Squares,
        Min = Math.Min(sum.Min, other.Min),
        Max = Math.Max(sum.Max, other.Max),
        Rows = sum.Rows + other.Rows,
        RowsRead = sum.RowsRead + other.RowsRead,
        RoundTrips = sum.RoundTrips + other.RoundTrips,
        Retries = sum.Retries + other.Retries,
    });
}
