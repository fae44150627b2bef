using System.Globalization;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Catalog;

/// <summary>The settings with which the entries of an index are computed, stored as <c>TimeZone=Europe/Berlin</c>.</summary>
/// <remarks>
/// An immutable wrapper of <c>timestamptz::date</c> gives each session the day of its own zone. PostgreSQL lets each writer use its own,
/// which corrupts the index if they differ. Here all use the settings of the session that built the index, and only queries with the same
/// settings read it. An index that has recorded none was computed with the defaults.
/// </remarks>
internal static class IndexSettings
{
    private static readonly Setting[] s_all =
    [
        new(SettingDependence.TimeZone, "TimeZone", static context => context.TimeZone.Name is "Etc/UTC" ? "UTC" : context.TimeZone.Name,
            static (context, value) => context with { TimeZone = SqlTimeZone.FindForSession(value) }),
        new(SettingDependence.DateStyle, "DateStyle", static context => $"{context.DateStyle}, {NameOf(context.DateOrder)}",
            static (context, value) => context with
            {
                DateStyle = Enum.Parse<DateStyle>(value.Split(',')[0]),
                DateOrder = Enum.GetValues<DateOrder>().First(order => value.EndsWith(NameOf(order), StringComparison.Ordinal)),
            }),
        new(SettingDependence.IntervalStyle, "IntervalStyle", static context => NameOf(context.IntervalStyle),
            static (context, value) =>
                context with { IntervalStyle = Enum.GetValues<IntervalStyle>().First(each => NameOf(each) == value) }),
        new(SettingDependence.FloatDigits, "extra_float_digits",
            static context => context.ExtraFloatDigits.ToString(CultureInfo.InvariantCulture),
            static (context, value) => context with { ExtraFloatDigits = int.Parse(value, CultureInfo.InvariantCulture) }),
        new(SettingDependence.ByteaOutput, "bytea_output", static context => context.EscapesBytes ? "escape" : "hex",
            static (context, value) => context with { EscapesBytes = value == "escape" }),
        new(SettingDependence.TextSearch, "default_text_search_config",
            static context => context.TextSearchConfiguration.Replace("pg_catalog.", "", StringComparison.Ordinal),
            static (context, value) => context with { TextSearchConfiguration = value }),
    ];

    private sealed record Setting(SettingDependence Kind, string Name, Func<EvaluationContext, string> Read,
        Func<EvaluationContext, string, EvaluationContext> Apply);

    /// <summary>Returns the values that some settings have in a context.</summary>
    public static string[] Of(SettingDependence dependence, EvaluationContext context) =>
        [.. s_all.Where(each => (dependence & each.Kind) != SettingDependence.None)
            .Select(each => $"{each.Name}={each.Read(context)}")];

    /// <summary>Returns a context without a session that has the stored settings.</summary>
    public static EvaluationContext ToContext(IReadOnlyList<string>? settings) => (settings ?? [])
        .Select(static setting => setting.Split('=', 2)).Aggregate(EvaluationContext.Default,
            static (context, parts) => s_all.First(each => each.Name == parts[0]).Apply(context, parts[1]));

    public static bool AreSame(SettingDependence dependence, EvaluationContext left, EvaluationContext right) =>
        Array.TrueForAll(s_all, each => (dependence & each.Kind) == SettingDependence.None || each.Read(left) == each.Read(right));

    private static string NameOf(DateOrder order) => order switch
    {
        DateOrder.DayMonthYear => "DMY",
        DateOrder.YearMonthDay => "YMD",
        _ => "MDY",
    };

    private static string NameOf(IntervalStyle style) => style switch
    {
        IntervalStyle.PostgresVerbose => "postgres_verbose",
        IntervalStyle.SqlStandard => "sql_standard",
        IntervalStyle.Iso8601 => "iso_8601",
        _ => "postgres",
    };
}
