using System.Collections.Concurrent;
using NodaTime;
using NodaTime.TimeZones;

namespace ShardForge.Sql.Types.Times;

/// <summary>A zone of the IANA time zone database. The rules are those built into NodaTime, so the host's tzdata plays no part.</summary>
internal sealed class RegionZone
{
    private const long Cycle = 146_097 * Calendar.MicrosecondsPerDay;

    private static readonly Instant s_epoch = Instant.FromUtc(2000, 1, 1, 0, 0);
    private static readonly ConcurrentDictionary<string, RegionZone> s_loaded = new(StringComparer.Ordinal);
    private static readonly Dictionary<string, string> s_names =
        DateTimeZoneProviders.Tzdb.Ids.ToDictionary(static id => id, StringComparer.OrdinalIgnoreCase);

    private readonly DateTimeZone _zone;

    private RegionZone(string name) => (Name, _zone) = (name, DateTimeZoneProviders.Tzdb[name]);

    /// <summary>The release of the database, such as <c>2025b</c>.</summary>
    public static string DatabaseVersion => TzdbDateTimeZoneSource.Default.TzdbVersion;

    public static IEnumerable<string> Names => DateTimeZoneProviders.Tzdb.Ids;

    public string Name { get; }

    public bool IsFixed => _zone.MinOffset == _zone.MaxOffset;

    /// <summary>Finds a zone by its name in any case, or returns null.</summary>
    public static RegionZone? Find(string name) =>
        s_names.TryGetValue(name, out string? id) ? s_loaded.GetOrAdd(id, static id => new RegionZone(id)) : null;

    public ZonePeriod At(long timestamp)
    {
        // NodaTime ends with the year 9999. The calendar, and with it each recurring rule, repeats after 400 years.
        timestamp = timestamp > 2 * Cycle ? Cycle + (timestamp % Cycle) : Math.Max(timestamp, -Cycle);
        return ToPeriod(_zone.GetZoneInterval(s_epoch.PlusTicks(timestamp * TimeSpan.TicksPerMicrosecond)));
    }

    /// <summary>The periods in which the zone had an abbreviation, oldest first, each with its start.</summary>
    public (long Start, ZonePeriod Period)[] FindPeriods(string abbreviation) =>
    [
        .. _zone.GetZoneIntervals(Instant.FromUtc(1800, 1, 1, 0, 0), Instant.FromUtc(2100, 1, 1, 0, 0))
            .Where(interval => interval.HasStart && interval.Name == abbreviation)
            .Select(static interval => ((interval.Start - s_epoch).BclCompatibleTicks / TimeSpan.TicksPerMicrosecond, ToPeriod(interval))),
    ];

    private static ZonePeriod ToPeriod(ZoneInterval interval) =>
        new(interval.Name, interval.WallOffset.Seconds, IsDaylightTime: interval.Savings != Offset.Zero);
}
