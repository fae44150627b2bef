using System.Globalization;
using ShardForge.Sql.Language;

namespace ShardForge.Sql.Types.Times;

/// <summary>A time zone by any of the names that PostgreSQL takes: a region, an abbreviation, or a distance from UTC.</summary>
/// <remarks>In names like <c>UTC+3</c> the sign counts to the west, as POSIX has it; in numbers and behind a time it counts to the
/// east.</remarks>
internal sealed class SqlTimeZone
{
    private const long TicksPerMicrosecond = 10;

    private static readonly long s_ticksAtEpoch = new DateTime(2000, 1, 1, 0, 0, 0, DateTimeKind.Utc).Ticks;

    private readonly TimeZoneInfo? _region;
    private readonly int _secondsEast;

    private SqlTimeZone(string name, TimeZoneInfo? region, int secondsEast)
    {
        Name = name;
        _region = region;
        _secondsEast = secondsEast;
    }

    public static SqlTimeZone Utc { get; } = new("UTC", null, 0);

    /// <summary>The regions that the system lists, by their names in any case.</summary>
    public static IReadOnlyDictionary<string, SqlTimeZone> Regions => field ??= TimeZoneInfo.GetSystemTimeZones(skipSorting: true)
        .ToDictionary(static region => region.Id, static region => new SqlTimeZone(region.Id, region, 0), StringComparer.OrdinalIgnoreCase);

    public string Name { get; }

    private SeasonalZone? Seasons { get; init; }

    public bool IsDaylightTime(long timestamp) =>
        Seasons?.At(timestamp).IsSummer ?? _region?.IsDaylightSavingTime(ToDateTime(timestamp, DateTimeKind.Utc)) == true;

    public static SqlTimeZone Fixed(int secondsEast)
    {
        // PostgreSQL shows such a zone in POSIX's notation: <+02>-02.
        string east = TimeText.FormatOffset(secondsEast);
        return new SqlTimeZone($"<{east}>{TimeText.FormatOffset(-secondsEast)}", null, secondsEast);
    }

    /// <exception cref="SqlException">There is none of that name.</exception>
    public static SqlTimeZone Find(string name) => TryFind(name, out SqlTimeZone? zone)
        ? zone!
        : throw new SqlException(SqlState.InvalidParameterValue, $"time zone \"{name}\" not recognized");

    public static bool TryFind(string name, out SqlTimeZone? zone)
    {
        zone = null;
        if (ZoneAbbreviations.Find(name) is { } secondsEast)
            zone = new SqlTimeZone(name, null, secondsEast);
        else if (name.Contains('/', StringComparison.Ordinal) && TimeZoneInfo.TryFindSystemTimeZoneById(name, out TimeZoneInfo? region))
            zone = new SqlTimeZone(region.Id, region, 0);
        else if (TryParsePosix(name, out int secondsWest))
            zone = new SqlTimeZone(name, null, -secondsWest);
        else if (name.Length > 2 && char.IsAsciiLetter(name[0]) && TimeZoneInfo.TryFindSystemTimeZoneById(name, out region))
            zone = new SqlTimeZone(region.Id, region, 0);
        else if (SeasonalZone.TryParse(name) is { } seasons)
            zone = new SqlTimeZone(name.ToUpperInvariant(), null, 0) { Seasons = seasons };
        else if (name.Contains('/', StringComparison.Ordinal))
            zone = Regions.GetValueOrDefault(name);
        return zone is not null;
    }

    /// <summary><c>UTC+3</c>, <c>+02:30</c>, <c>&lt;+02&gt;-02</c>.</summary>
    private static bool TryParsePosix(string name, out int seconds)
    {
        int start = name.StartsWith('<') ? name.IndexOf('>', StringComparison.Ordinal) + 1 : 0;
        while (start < name.Length && char.IsAsciiLetter(name[start]))
            start++;
        return TryParseOffset(start < name.Length && char.IsAsciiDigit(name[start])
            ? $"+{name[start..]}" : name.AsSpan(start), out seconds);
    }

    /// <summary><c>+02</c>, <c>-0330</c>, <c>+2:30:15</c>.</summary>
    public static bool TryParseOffset(ReadOnlySpan<char> text, out int seconds)
    {
        seconds = 0;
        if (text.Length < 2 || text[0] is not ('+' or '-'))
            return false;
        ReadOnlySpan<char> digits = text[1..];
        Span<int> parts = stackalloc int[3];
        int count = 0;
        if (digits.Contains(':'))
        {
            foreach (Range range in digits.Split(':'))
            {
                if (count == 3 || !int.TryParse(digits[range], NumberStyles.None, CultureInfo.InvariantCulture, out parts[count++]))
                    return false;
            }
        }
        else
        {
            if (digits.Length > 6 || !int.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out int number))
                return false;
            (parts[0], parts[1], parts[2]) = digits.Length <= 2 ? (number, 0, 0)
                : digits.Length <= 4 ? (number / 100, number % 100, 0) : (number / 10_000, number / 100 % 100, number % 100);
        }

        if (parts[0] > 15 || parts[1] > 59 || parts[2] > 59)
            return false;
        seconds = (parts[0] * 3600) + (parts[1] * 60) + parts[2];
        if (text[0] == '-')
            seconds = -seconds;
        return true;
    }

    /// <returns>Seconds east of UTC.</returns>
    public int OffsetAt(long timestamp) => _region is null
        ? Seasons?.At(timestamp).SecondsEast ?? _secondsEast
        : (int)_region.GetUtcOffset(ToDateTime(timestamp, DateTimeKind.Utc)).TotalSeconds;

    public long ToLocal(long timestamp) =>
        Calendar.IsFinite(timestamp) ? timestamp + (OffsetAt(timestamp) * Calendar.MicrosecondsPerSecond) : timestamp;

    /// <summary>A time that the clocks skip or show twice has the smaller of the two offsets, as in PostgreSQL.</summary>
    public long ToUtc(long local) => Calendar.IsFinite(local) ? local - (OffsetOfLocal(local) * Calendar.MicrosecondsPerSecond) : local;

    public int OffsetOfLocal(long local)
    {
        int after = OffsetAt(local + Calendar.MicrosecondsPerDay);
        return OffsetAt(local - (after * Calendar.MicrosecondsPerSecond)) == after ? after : OffsetAt(local - Calendar.MicrosecondsPerDay);
    }

    /// <summary><c>CEST</c>, or the offset where the system knows only a long name.</summary>
    public string AbbreviationAt(long timestamp)
    {
        string name = _region is null ? Seasons?.At(timestamp).Name ?? string.Concat(Name.TakeWhile(char.IsAsciiLetter))
            : IsDaylightTime(timestamp) ? _region.DaylightName : _region.StandardName;
        return name.Length is > 0 and <= 6 ? name.ToUpperInvariant() : TimeText.FormatOffset(OffsetAt(timestamp));
    }

    /// <summary>Where a bare number counts to the east: in <c>make_timestamptz</c>.</summary>
    public static SqlTimeZone FindByOffsetOrName(string name) => TryParseOffset(name, out int seconds) ? Fixed(seconds) : Find(name);

    /// <summary>Far from our time the rules of a year count that .NET knows: the calendar comes again after 400 years.</summary>
    private static DateTime ToDateTime(long timestamp, DateTimeKind kind)
    {
        const long Cycle = 146_097 * Calendar.MicrosecondsPerDay;
        timestamp = timestamp > 2 * Cycle ? Cycle + (timestamp % Cycle) : timestamp;
        Int128 ticks = ((Int128)timestamp * TicksPerMicrosecond) + s_ticksAtEpoch;
        return new DateTime((long)Int128.Clamp(ticks, TimeSpan.TicksPerDay, DateTime.MaxValue.Ticks - TimeSpan.TicksPerDay), kind);
    }
}
