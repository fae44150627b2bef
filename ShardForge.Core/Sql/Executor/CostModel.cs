namespace ShardForge.Sql.Executor;

/// <summary>The planner's cost constants. One unit is the cost of reading one row in a scan.</summary>
internal static class CostModel
{
    public const double ScanOfAllShards = 40;
    public const double ScanOfOneShard = 15;
    public const double KeyRead = 3;
    public const double HashInsert = 1.5;
    public const double HashProbe = 0.4;
    public const double Condition = 0.2;
    public const double OutputRow = 0.3;
    public const double SpilledRow = 6;

    /// <summary>The cost of a request to a shard that has no replica on this node, besides the rows that it returns.</summary>
    public const double RemoteRequest = 100;

    /// <summary>The assumed number of outer rows whose lookups share one request to such a shard.</summary>
    public const double LookupsPerRequest = 8;

    /// <summary>The cost of sending a row from such a shard, as a multiple of the cost of reading it.</summary>
    public const double RemoteRow = 1;

    /// <summary>The cost of restarting an operator for another outer row.</summary>
    public const double Rerun = 1.5;

    /// <summary>
    /// The cost of buffering an outer row until its batch of key lookups is sent. A hash join has no such cost, because it materializes an
    /// outer row only if the row has a match.
    /// </summary>
    public const double BatchedRow = 3;

    /// <summary>
    /// The factor on the cost of row-by-row lookups in a nested loop. They run one after another, whereas the competing hash join scans all
    /// shards in parallel.
    /// </summary>
    public const double LookupFactor = 2.5;

    /// <summary>The assumed number of executions of a correlated subquery.</summary>
    public const double CorrelatedRuns = 100;

    /// <summary>The assumed size of a hash table entry, in bytes.</summary>
    public const double RowBytes = 80;

    /// <summary>Caps row estimates, so that the products of large joins stay finite.</summary>
    public const double RowsMax = 1e100;

    public static double Sort(double rows, double wanted) => rows * (0.5 + (0.1 * Math.Log2(2 + Math.Min(rows, wanted))));
}
