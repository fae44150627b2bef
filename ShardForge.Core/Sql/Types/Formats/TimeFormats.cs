using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Formats;

internal sealed class DateFormat : TypeFormat
{
    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(DateTimeParser.ParseDate(text, context));

    public override string Format(SqlValue value, EvaluationContext context) => DateStyles.FormatDate(value.Integer, context);

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        BinaryPrimitives.WriteInt32BigEndian(output.GetSpan(4), (int)value.Integer);
        output.Advance(4);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, 4);
        long days = BinaryPrimitives.ReadInt32BigEndian(bytes);
        return !Calendar.IsFiniteDate(days)
            || (days >= Calendar.TimestampMin / Calendar.MicrosecondsPerDay && days <= Calendar.ToDays(Calendar.DateYearMax, 12, 31))
            ? SqlValue.From(days) : throw Calendar.OutOfRange("date");
    }
}

/// <summary>The base class for types whose binary format is a 64-bit count of microseconds.</summary>
internal abstract class MicrosecondsFormat : TypeFormat
{
    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        BinaryPrimitives.WriteInt64BigEndian(output.GetSpan(8), value.Integer);
        output.Advance(8);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, 8);
        return SqlValue.From(BinaryPrimitives.ReadInt64BigEndian(bytes));
    }
}

internal sealed class TimeFormat : MicrosecondsFormat
{
    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(DateTimeParser.ParseTime(text, context));

    public override string Format(SqlValue value, EvaluationContext context) => TimeText.FormatTime(value.Integer);

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        SqlValue value = base.Read(bytes);
        return value.Integer is >= 0 and <= Calendar.MicrosecondsPerDay ? value : throw Calendar.OutOfRange("time");
    }
}

internal sealed class TimestampFormat(bool hasZone) : MicrosecondsFormat
{
    private readonly bool _hasZone = hasZone;

    public override SqlValue Parse(string text, EvaluationContext context) =>
        SqlValue.From(DateTimeParser.ParseTimestamp(text, context, _hasZone));

    public override string Format(SqlValue value, EvaluationContext context) =>
        DateStyles.FormatTimestamp(value.Integer, _hasZone ? context.TimeZone : null, context);

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        SqlValue value = base.Read(bytes);
        return !Calendar.IsFinite(value.Integer) || value.Integer is >= Calendar.TimestampMin and < Calendar.TimestampEnd
            ? value
            : throw Calendar.OutOfRange("timestamp");
    }
}

internal sealed class TimeTzFormat : TypeFormat
{
    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(DateTimeParser.ParseTimeTz(text, context));

    public override string Format(SqlValue value, EvaluationContext context) =>
        TimeText.FormatTime(value.TimeWithZone.Microseconds) + TimeText.FormatOffset(-value.TimeWithZone.SecondsWest);

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        Span<byte> bytes = output.GetSpan(12);
        BinaryPrimitives.WriteInt64BigEndian(bytes, value.TimeWithZone.Microseconds);
        BinaryPrimitives.WriteInt32BigEndian(bytes[8..], value.TimeWithZone.SecondsWest);
        output.Advance(12);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, 12);
        const int OffsetLimit = 16 * 60 * 60;
        TimeWithZone time = new(BinaryPrimitives.ReadInt64BigEndian(bytes), BinaryPrimitives.ReadInt32BigEndian(bytes[8..]));
        if (time.Microseconds is < 0 or > Calendar.MicrosecondsPerDay)
            throw Calendar.OutOfRange("time");
        return time.SecondsWest is > -OffsetLimit and < OffsetLimit
            ? SqlValue.From(time) : throw new SqlException(SqlState.InvalidTimeZoneOffset, "time zone displacement out of range");
    }

    /// <summary>Compares by UTC time. If that is equal, the value with the more western offset is greater.</summary>
    public override int Compare(SqlValue left, SqlValue right)
    {
        int order = InUtc(left.TimeWithZone).CompareTo(InUtc(right.TimeWithZone));
        return order != 0 ? order : left.TimeWithZone.SecondsWest.CompareTo(right.TimeWithZone.SecondsWest);
    }

    private static long InUtc(TimeWithZone value) => value.Microseconds + (value.SecondsWest * Calendar.MicrosecondsPerSecond);

    public override int Hash(SqlValue value) => value.TimeWithZone.GetHashCode();
}

internal sealed class IntervalFormat : TypeFormat
{
    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(IntervalParser.Parse(text, context.IntervalStyle));

    public override SqlValue Parse(string text, int modifier, EvaluationContext context)
    {
        int fields = modifier < 0 ? 0 : (modifier >> 16) & 0x7FFF;
        return SqlValue.From(IntervalParser.Parse(text, context.IntervalStyle, fields == 0x7FFF ? IntervalFields.All : (IntervalFields)fields));
    }

    public override string Format(SqlValue value, EvaluationContext context) => IntervalText.Format(value.Interval, context.IntervalStyle);

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        Span<byte> bytes = output.GetSpan(16);
        BinaryPrimitives.WriteInt64BigEndian(bytes, value.Interval.Microseconds);
        BinaryPrimitives.WriteInt32BigEndian(bytes[8..], value.Interval.Days);
        BinaryPrimitives.WriteInt32BigEndian(bytes[12..], value.Interval.Months);
        output.Advance(16);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, 16);
        return SqlValue.From(new SqlInterval(BinaryPrimitives.ReadInt64BigEndian(bytes),
            BinaryPrimitives.ReadInt32BigEndian(bytes[8..]), BinaryPrimitives.ReadInt32BigEndian(bytes[12..])));
    }

    public override int Compare(SqlValue left, SqlValue right) => IntervalMath.Compare(left.Interval, right.Interval);

    public override int Hash(SqlValue value) => IntervalMath.ToMicroseconds(value.Interval).GetHashCode();
}
