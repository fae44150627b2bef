using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types;

/// <summary>The settings on which the conversions between values and text depend; see <see cref="EvaluationContext"/>.</summary>
internal interface IValueFormats
{
    SqlTimeZone TimeZone { get; }

    DateOrder DateOrder { get; }

    DateStyle DateStyle { get; }

    IntervalStyle IntervalStyle { get; }

    int ExtraFloatDigits { get; }

    bool EscapesBytes { get; }

    string TextSearchConfiguration { get; }
}
