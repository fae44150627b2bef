namespace ShardForge.Admin;

/// <summary>The metrics of one node at one moment. Compute rates and percentiles from the difference between two samples.</summary>
public sealed record NodeMetrics
{
    /// <summary>The node's id.</summary>
    public required string Node { get; init; }

    /// <summary>When the node began to count, by its own clock. Samples with different values cannot be subtracted.</summary>
    public DateTimeOffset Since { get; init; }

    /// <summary>The time of the sample, by the node's own clock.</summary>
    public DateTimeOffset At { get; init; }

    /// <summary>The CPU time that the node's process has used, including the application's.</summary>
    public TimeSpan ProcessCpuTime { get; init; }

    /// <summary>The resident memory of the node's process in bytes, including the application's.</summary>
    public long ProcessMemoryBytes { get; init; }

    /// <summary>The values. A counter or histogram is missing until its first event, and a gauge while it is unknown.</summary>
    public IReadOnlyList<MetricValue> Values
    {
        get => field ?? [];
        init;
    }
}

/// <summary>The value of one instrument of the meter <c>ShardForge</c>.</summary>
public sealed record MetricValue
{
    private const double BucketsPerDoubling = 4, FirstLimitSeconds = 1e-6;
    internal const int BucketCount = 128;

    /// <summary>The instrument's name, such as <c>db.client.operation.duration</c>.</summary>
    public required string Name { get; init; }

    /// <summary>The tag <c>db.operation.name</c>, or null if the instrument has none. Measurements are summed over other tags.</summary>
    public string? Operation { get; init; }

    /// <summary>Whether the measurements have the tag <c>error.type</c>.</summary>
    public bool IsError { get; init; }

    /// <summary>A gauge's value, a counter's total, or the number of a histogram's measurements.</summary>
    public double Value { get; init; }

    /// <summary>
    /// For a histogram, the number of measurements in each bucket (see <see cref="GetBucketLimit"/>), without the empty buckets at the
    /// end. Null for other instruments.
    /// </summary>
    public IReadOnlyList<long>? Buckets { get; init; }

    /// <summary>Returns a bucket's upper limit in seconds. The first is one microsecond, and it doubles every four buckets.</summary>
    /// <param name="bucket">An index into <see cref="Buckets"/>.</param>
    public static double GetBucketLimit(int bucket) => FirstLimitSeconds * Math.Pow(2, bucket / BucketsPerDoubling);

    internal static int BucketOf(double seconds) => seconds > FirstLimitSeconds
        ? (int)Math.Min(BucketCount - 1, Math.Ceiling(Math.Log2(seconds / FirstLimitSeconds) * BucketsPerDoubling))
        : 0;
}
