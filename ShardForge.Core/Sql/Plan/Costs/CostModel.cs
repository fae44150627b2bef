namespace ShardForge.Sql.Plan.Costs;

/// <summary>What operations cost, in units of one row read by a scan.</summary>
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

    /// <summary>Starting an operator once more for another outer row.</summary>
    public const double Rerun = 1.5;

    /// <summary>An outer row that waits for its look-up by key: a hash join would not even make it, unless it has a partner.</summary>
    public const double BatchedRow = 3;

    /// <summary>Look-ups run one after the other; the scan of a hash join runs on all shards at once, and makes few rows.</summary>
    public const double LookupFactor = 2.5;

    /// <summary>How often a correlated query is assumed to run.</summary>
    public const double CorrelatedRuns = 100;

    /// <summary>Assumed for an entry of a hash table.</summary>
    public const double RowBytes = 160;

    /// <summary>Keeps the products of large joins finite.</summary>
    public const double RowsMax = 1e100;

    public static double Sort(double rows, double wanted) => rows * (0.5 + (0.1 * Math.Log2(2 + Math.Min(rows, wanted))));
}
