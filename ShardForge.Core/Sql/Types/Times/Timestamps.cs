namespace ShardForge.Sql.Types.Times;

/// <summary>Converts the time of .NET to the value of a <c>timestamptz</c>.</summary>
internal static class Timestamps
{
    public static long ToMicroseconds(DateTimeOffset time) =>
        (time.UtcTicks - new DateTime(2000, 1, 1, 0, 0, 0, DateTimeKind.Utc).Ticks) / TimeSpan.TicksPerMicrosecond;
}
