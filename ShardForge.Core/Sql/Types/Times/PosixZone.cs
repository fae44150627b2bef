using System.Globalization;
using System.Text.RegularExpressions;

namespace ShardForge.Sql.Types.Times;

/// <summary>
/// A POSIX time zone specification, such as <c>UTC+3</c>, <c>&lt;+02&gt;-02</c> or <c>CET-1CEST,M3.5.0,M10.5.0/3</c>. Positive offsets are
/// west of UTC. See appendix B.5 of PostgreSQL's manual.
/// </summary>
internal sealed partial class PosixZone
{
    private const int SecondsPerHour = 3_600;

    private readonly ZonePeriod _summer;
    private readonly Change? _begin, _end;

    private PosixZone(Match parts)
    {
        CaptureCollection names = parts.Groups["name"].Captures;
        Standard = new(names[0].Value.Trim('<', '>'), -Seconds(parts.Groups["standard"].Value), IsDaylightTime: false);
        if (names.Count == 1)
            return;
        int offset = parts.Groups["summer"] is { Success: true } given ? -Seconds(given.Value) : Standard.SecondsEast + SecondsPerHour;
        _summer = new(names[1].Value.Trim('<', '>'), offset, IsDaylightTime: true);

        // Without transition rules, those of the United States apply.
        (_begin, _end) = parts.Groups["change"].Captures is [var begin, var end]
            ? (Change.Of(begin.Value), Change.Of(end.Value)) : (Change.Of("M3.2.0"), Change.Of("M11.1.0"));
    }

    public ZonePeriod Standard { get; }

    public bool HasDaylightTime => _begin is not null;

    /// <summary>Parses an upper-case name, or returns null if it is not a POSIX specification.</summary>
    public static PosixZone? TryParse(string name) => Syntax().Match(name) is { Success: true } parts ? new PosixZone(parts) : null;

    public ZonePeriod At(long timestamp)
    {
        if (_begin is null || _end is null)
            return Standard;
        int year = Calendar.ToDate(Calendar.Split(timestamp).Days).Year;
        long second = Calendar.FloorDivide(timestamp, Calendar.MicrosecondsPerSecond);
        long begin = _begin.SecondIn(year) - Standard.SecondsEast, end = _end.SecondIn(year) - _summer.SecondsEast;
        return (begin < end ? second >= begin && second < end : second >= begin || second < end) ? _summer : Standard;
    }

    private static int Number(string text) => int.Parse(text, CultureInfo.InvariantCulture);

    /// <summary>Converts an offset such as <c>-3:30</c> to seconds.</summary>
    private static int Seconds(string text) => (text[0] == '-' ? -1 : 1)
        * text.TrimStart('+', '-').Split(':').Concat(["0", "0"]).Take(3).Aggregate(0, static (sum, part) => (sum * 60) + Number(part));

    [GeneratedRegex("""
        ^(?<name><[^>]*>|[^<0-9,+-]*)(?<standard>[+-]?0*(1[0-5][0-9]|16[0-7]|[0-9]{1,2})(:[0-5]?[0-9]){0,2})
        ((?<name><[^>]+>|[^<:0-9,+-]+)(?<summer>[+-]?0*(1[0-5][0-9]|16[0-7]|[0-9]{1,2})(:[0-5]?[0-9]){0,2})?
         ((,(?<change>(M([1-9]|1[0-2])\.[1-5]\.[0-6]|J?[0-3]?[0-9]{1,2})(/[+-]?1?[0-9]{1,2}(:[0-5]?[0-9]){0,2})?)){2})?)?\z
        """, RegexOptions.IgnorePatternWhitespace | RegexOptions.ExplicitCapture)]
    private static partial Regex Syntax();

    /// <summary>
    /// A daylight saving transition rule. <c>M3.5.0</c> is the last Sunday of March, <c>J60</c> is March 1 in any year, and <c>59</c> is 59
    /// days after January 1.
    /// </summary>
    private sealed record Change(char Kind, int[] Numbers, int SecondOfDay)
    {
        public static Change Of(string text)
        {
            string[] parts = text.Split('/');
            return new Change(parts[0][0], Array.ConvertAll(parts[0].TrimStart('M', 'J').Split('.'), Number),
                parts.Length > 1 ? Seconds(parts[1]) : 2 * SecondsPerHour);
        }

        /// <summary>Returns the time of the transition in seconds since 2000-01-01, in the local time in effect before it.</summary>
        public long SecondIn(int year) => (DayIn(year) * 24 * SecondsPerHour) + SecondOfDay;

        private long DayIn(int year)
        {
            if (Numbers is not [var month, var week, var weekday])
                return Calendar.ToDays(year, 1, 1) + Numbers[0] - (Kind == 'J' && !(Numbers[0] >= 60 && Calendar.IsLeapYear(year)) ? 1 : 0);
            long first = Calendar.ToDays(year, month, 1);
            long days = Calendar.Modulo(weekday - Calendar.DayOfWeek(first), 7) + (7 * (week - 1));
            return first + (days < Calendar.DaysInMonth(year, month) ? days : days - 7);
        }
    }
}
