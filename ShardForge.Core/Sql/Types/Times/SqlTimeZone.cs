using System.Globalization;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Times;

/// <summary>The abbreviation and UTC offset of a time zone between two transitions.</summary>
internal readonly record struct ZonePeriod(string Abbreviation, int SecondsEast, bool IsDaylightTime);

/// <summary>A time zone in any form that PostgreSQL accepts: an IANA region, a POSIX specification or an abbreviation.</summary>
/// <remarks>In POSIX names such as <c>UTC+3</c>, a positive offset is west of UTC. In a plain number or after a time, it is east.</remarks>
internal sealed class SqlTimeZone
{
    private const int NameLengthMax = 255;

    private readonly ZonePeriod _fixed;
    private readonly Func<long, ZonePeriod>? _rules;

    // Set for an abbreviation whose offset has changed over time, such as MSK: the periods in which its region used it.
    private readonly (long Start, ZonePeriod Period)[]? _meanings;

    public SqlTimeZone(string name, ZonePeriod always) => (Name, _fixed) = (name, always);

    public SqlTimeZone(string abbreviation, RegionZone region)
        : this(abbreviation, region.At) => _meanings = region.FindPeriods(abbreviation);

    private SqlTimeZone(string name, Func<long, ZonePeriod> rules) => (Name, _rules) = (name, rules);

    public static SqlTimeZone Utc { get; } = new("UTC", new ZonePeriod("UTC", 0, IsDaylightTime: false));

    public static IEnumerable<SqlTimeZone> Regions => RegionZone.Names.Select(static name => FindWithoutAbbreviations(name)!);

    public string Name { get; }

    /// <summary>Whether the offset is the same at all times.</summary>
    public bool IsFixed => _rules is null;

    /// <summary>Whether it is an abbreviation whose offset depends on the date.</summary>
    public bool HasHistory => _meanings is not null;

    /// <summary>The region that an abbreviation with a history belongs to. Any other zone is its own region.</summary>
    public SqlTimeZone Region => _meanings is null ? this : new SqlTimeZone(Name, _rules!);

    public static SqlTimeZone Fixed(int secondsEast)
    {
        // PostgreSQL shows such a zone in POSIX's notation: <+02>-02.
        string east = TimeText.FormatOffset(secondsEast);
        return new SqlTimeZone($"<{east}>{(secondsEast < 0 ? '+' : '-')}{east[1..]}", new ZonePeriod(east, secondsEast, false));
    }

    /// <summary>Finds the zone of AT TIME ZONE or of a value. Abbreviations come first, so <c>CET</c> is UTC+1 all year.</summary>
    /// <exception cref="SqlException">No time zone has that name.</exception>
    public static SqlTimeZone Find(string name) => TryFind(name, out SqlTimeZone? zone)
        ? zone!
        : throw new SqlException(SqlState.InvalidParameterValue, $"time zone \"{name}\" not recognized");

    public static bool TryFind(string name, out SqlTimeZone? zone) =>
        (zone = ZoneAbbreviations.Find(name) ?? FindWithoutAbbreviations(name)) is not null;

    /// <summary>
    /// Finds the zone for the <c>TimeZone</c> setting. Abbreviations do not apply, so <c>CET</c> is the region with daylight time.
    /// </summary>
    /// <exception cref="SqlException">No time zone has that name.</exception>
    public static SqlTimeZone FindForSession(string name) => FindWithoutAbbreviations(name)
        ?? throw new SqlException(SqlState.InvalidParameterValue, $"invalid value for parameter \"TimeZone\": \"{name}\"");

    private static SqlTimeZone? FindWithoutAbbreviations(string name)
    {
        if (name.Length > NameLengthMax)
            return null;
        if (name.Equals(Utc.Name, StringComparison.OrdinalIgnoreCase))
            return Utc;
        if (RegionZone.Find(name.StartsWith("posix/", StringComparison.Ordinal) ? name["posix/".Length..] : name) is { } region)
            return region.IsFixed ? new SqlTimeZone(region.Name, region.At(0)) : new SqlTimeZone(region.Name, region.At);
        name = Characters.ToUpper(name);
        return PosixZone.TryParse(name) is not { } posix ? null
            : posix.HasDaylightTime ? new SqlTimeZone(name, posix.At) : new SqlTimeZone(name, posix.Standard);
    }

    /// <summary>Parses a numeric offset such as <c>+02</c>, <c>-0330</c> or <c>+2:30:15</c> into seconds east of UTC.</summary>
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

    /// <summary>
    /// Returns the period in effect at a UTC timestamp. An abbreviation whose offset has changed has its latest meaning up to that time, or
    /// else its earliest meaning.
    /// </summary>
    public ZonePeriod At(long timestamp) => _rules is null ? _fixed
        : _meanings is null ? _rules(timestamp)
        : _meanings is [] ? _rules(timestamp) with { SecondsEast = Region.OffsetOfLocal(Region.ToLocal(timestamp)) }
        : _meanings[Math.Max(Array.FindLastIndex(_meanings, meaning => meaning.Start <= timestamp), 0)].Period;

    /// <returns>Seconds east of UTC.</returns>
    public int OffsetAt(long timestamp) => _rules is null ? _fixed.SecondsEast : At(timestamp).SecondsEast;

    public string AbbreviationAt(long timestamp) => At(timestamp).Abbreviation;

    public long ToLocal(long timestamp) =>
        Calendar.IsFinite(timestamp) ? timestamp + (OffsetAt(timestamp) * Calendar.MicrosecondsPerSecond) : timestamp;

    /// <summary>
    /// Converts local time to UTC. As in PostgreSQL, a time that a transition skips or repeats gets the smaller of the two offsets.
    /// </summary>
    public long ToUtc(long local) => Calendar.IsFinite(local) ? local - (OffsetOfLocal(local) * Calendar.MicrosecondsPerSecond) : local;

    public int OffsetOfLocal(long local)
    {
        if (_meanings is not null)
            return _meanings is [] ? Region.OffsetOfLocal(local) : OffsetAt(Region.ToUtc(local));
        int after = OffsetAt(local + Calendar.MicrosecondsPerDay);
        return OffsetAt(local - (after * Calendar.MicrosecondsPerSecond)) == after ? after : OffsetAt(local - Calendar.MicrosecondsPerDay);
    }

    /// <summary>Finds the zone for <c>make_timestamptz</c>, where a positive numeric offset is east of UTC.</summary>
    public static SqlTimeZone FindByOffsetOrName(string name) => TryParseOffset(name, out int seconds) ? Fixed(seconds)
        : name is [>= '0' and <= '9', ..] || (name is ['+' or '-', ..] && !name.AsSpan().ContainsAnyExcept(Texts.NumberChars))
        ? throw new SqlException(SqlState.InvalidParameterValue, $"invalid numeric time zone: \"{name}\"") : Find(name);
}
