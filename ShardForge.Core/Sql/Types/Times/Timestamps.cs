namespace ShardForge.Sql.Types.Times;

/// <summary>Converts between the time of .NET and the value of a <c>timestamptz</c>.</summary>
internal static class Timestamps
{
    private static readonly DateTimeOffset s_epoch = new(2000, 1, 1, 0, 0, 0, TimeSpan.Zero);

    public static long ToMicroseconds(DateTimeOffset time) => (time.UtcTicks - s_epoch.UtcTicks) / TimeSpan.TicksPerMicrosecond;

    public static DateTimeOffset ToTime(long microseconds) => s_epoch.AddTicks(microseconds * TimeSpan.TicksPerMicrosecond);
}
