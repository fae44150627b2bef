using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics.X86;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.JsonPaths;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>A pushed-down condition on a <c>jsonb</c> column that is tested on the stored text, without decoding the column.</summary>
/// <remarks>
/// Applies when: the condition, or each operand of its ANDs and ORs, reads the document through one chain of constant keys. Containment of
/// a constant, <c>?</c>, simple paths and comparisons with a text or a number are <see cref="JsonProbe"/>s. Anything else, such as
/// <c>doc ->> 'name' like 'A%'</c>, is evaluated as usual, with only that field in the column's slot.
/// Saves: the copy of the document, and the objects and calls on the way to the field.
/// Correct because: a filter only asks whether a condition is true, so NULL and false need not be told apart.
/// Falls back when: the condition has another form. That is known before the first row.
/// </remarks>
internal sealed class DocumentFilter
{
    private const int CacheLineBytes = 64, PrefetchedLines = 4, SafeIntegerDigits = 9;

    private readonly JsonProbe _probe;
    private readonly byte[] _missing;

    private DocumentFilter(StoredField column, JsonProbe probe) =>
        (Column, _probe, _missing) = (column, probe, column.Missing.IsNull ? [] : Texts.ToUtf8(column.Missing.Json.ToString()));

    public StoredField Column { get; }

    /// <summary>Returns null unless the condition, whose constant parts must have been evaluated, has such a form.</summary>
    public static DocumentFilter? TryCreate(BoundExpression condition, StoredField column) =>
        new Compiler(column.Slot).Compile(condition, JsonProbe.PartsMax) is { } probe ? new DocumentFilter(column, probe) : null;

    /// <summary>Tests a stored row in which the document is not a large value. The other columns of the condition are decoded.</summary>
    public unsafe bool Holds(ReadOnlySpan<byte> stored, Scratch scratch)
    {
        // A scan of wide rows waits for memory at the head of each. The cursor has read that of the next row, and rows are much alike.
        if (Sse.IsSupported)
        {
            byte* next = (byte*)Unsafe.AsPointer(ref MemoryMarshal.GetReference(stored)) + stored.Length;
            for (int line = 0; line < PrefetchedLines; line++)
            {
                Sse.Prefetch0(next + (line * CacheLineBytes));
                Sse.Prefetch0(next + stored.Length + (line * CacheLineBytes));
            }
        }

        return _probe.Holds(new RowReader(stored).ReadBytes(Column.Id, out ReadOnlySpan<byte> text) == StoredColumn.Missing
            ? _missing : text, scratch);
    }

    /// <summary>The row in which a page evaluates its conditions.</summary>
    internal sealed record Scratch(SqlValue[] Row, StatementRun Run);

    /// <summary>Evaluates a condition in which the slot of the document stands for one of its fields.</summary>
    private sealed class FieldCondition(BoundExpression condition, int slot, bool isText) : JsonProbe
    {
        public override bool Holds(ReadOnlySpan<byte> text, object? state)
        {
            (SqlValue[] row, StatementRun run) = (Scratch)state!;
            row[slot] = text.IsEmpty ? SqlValue.Null : !isText ? SqlValue.From(JsonText.Read(text))
                : JsonText.ReadAsText(text) is { } read ? SqlValue.From(read) : SqlValue.Null;
            bool holds = condition.Evaluate(row, run) is { IsNull: false, Boolean: true };
            row[slot] = SqlValue.Null;
            return holds;
        }
    }

    private sealed class Compiler(int slot)
    {
        public JsonProbe? Compile(BoundExpression condition, int depthLeft)
        {
            if (TryProbe(condition) is { } exact)
                return exact;
            if (condition is LogicValue logic && depthLeft > 0 && logic.Operands.Count <= JsonProbe.PartsMax
                && logic.Operands.Select(each => Compile(each, depthLeft - 1)).ToArray() is var parts && !parts.Contains(null))
            {
                return logic.IsAnd ? new JsonProbe.All(parts!) : new JsonProbe.Any(parts!);
            }

            BoundExpression? field = null;
            return Replace(condition, ref field, JsonProbe.PartsMax) is { } rest && field is not (null or SlotValue)
                ? Through(field, WithNumbers(rest, new FieldCondition(rest, slot, isText: field.Type != SqlTypes.Jsonb))) : null;
        }

        /// <summary>Compares a cast field directly if it is a number that the cast can neither change nor refuse.</summary>
        private static JsonProbe WithNumbers(BoundExpression condition, JsonProbe general)
        {
            if (condition is not FunctionValue { Function: { Schema: null, Name: "=" or "<>" or "<" or "<=" or ">" or ">=" } } test
                || test.Operands is not [CastValue { Operand: SlotValue, Modifier: < 0 } cast, ConstantValue { Value.IsNull: false } other])
            {
                return general;
            }

            bool isWhole = cast.Type == SqlTypes.Int4 || cast.Type == SqlTypes.Int8;
            return cast.Type == SqlTypes.Numeric && other.Type == cast.Type
                ? new JsonProbe.Number(test.Function.Name, other.Value.Numeric, general)
                : !isWhole || other.Type.Format is not IntegerFormat ? general
                : new JsonProbe.Number(test.Function.Name, SqlNumeric.From(other.Value.Integer), general)
                {
                    IsWhole = true,
                    BytesMax = cast.Type == SqlTypes.Int4 ? SafeIntegerDigits : int.MaxValue,
                };
        }

        private JsonProbe? TryProbe(BoundExpression condition)
        {
            if (condition is not FunctionValue { Function: { Schema: null, Name: var name }, Resolved.CollatedBody: null } call
                || call.Operands is not [var field, ConstantValue { Value: { IsNull: false } value } second, ..] || KeysOf(field) is null
                || !call.Operands.Skip(2).All(static each => each is ConstantValue { Value.IsNull: false }))
            {
                return null;
            }

            if (field.Type != SqlTypes.Jsonb)
            {
                return name == "=" && field.Type == SqlTypes.Text && second.Type == field.Type
                    ? Through(field, JsonProbe.TryReadingAs(value.Text)) : null;
            }

            JsonValue? variables = (call.Operands.ElementAtOrDefault(2) as ConstantValue)?.Value.Reference as JsonValue;
            return Through(field, name switch
            {
                "@>" when second.Type == SqlTypes.Jsonb => JsonProbe.TryContaining(value.Json),
                "?" => JsonProbe.TryHavingKey(value.Text),
                _ when second.Type != SqlTypes.JsonPath || variables is not (null or JsonObject) => null,
                "@?" or "jsonb_path_exists" => new PathProbes(variables ?? JsonObject.Empty).TryExists(value.JsonPath),
                "@@" or "jsonb_path_match" => new PathProbes(variables ?? JsonObject.Empty).TryMatch(value.JsonPath),
                _ => null,
            });
        }

        private JsonProbe? Through(BoundExpression field, JsonProbe? probe) => Enumerable.Reverse(KeysOf(field)!)
            .Aggregate(probe, static (next, key) => next is null ? null : JsonProbe.Member.TryCreate(key, next));

        /// <summary>Puts the slot in the place of each read of a field. Returns null unless all of them read the same one.</summary>
        private BoundExpression? Replace(BoundExpression value, ref BoundExpression? field, int depthLeft)
        {
            if (KeysOf(value) is not null)
                return (field ??= value).Matches(value) ? new SlotValue(value.Type, value.Modifier, slot) : null;
            if (!SlotFinder.Any(value, each => each == slot))
                return value;
            BoundExpression[] operands = [.. value.Operands];
            for (int i = 0; i < operands.Length; i++)
            {
                if (depthLeft == 0 || Replace(operands[i], ref field, depthLeft - 1) is not { } replaced)
                    return null;
                operands[i] = replaced;
            }

            return SlotFinder.Rebuild(value, operands);
        }

        /// <summary>Returns the keys through which an expression reads the document, or null if it does anything else.</summary>
        private List<string>? KeysOf(BoundExpression value)
        {
            List<string> keys = [];
            while (value is FunctionValue { Function: { Schema: null, Name: "->" or "->>" or "#>" or "#>>" } } call
                && call.Operands is [var inner, ConstantValue { Value.IsNull: false } step] && inner.Type == SqlTypes.Jsonb)
            {
                // A step of a path that looks like a number can also be the index of an element.
                SqlValue[] steps = step.Type.IsArray ? step.Value.Array.Elements : [step.Value];
                if (keys.Count + steps.Length > JsonProbe.PartsMax || !Array.TrueForAll(steps,
                    each => each.Reference is string key && !(step.Type.IsArray && key is [.., >= '0' and <= '9'] and [<= '9', ..])))
                {
                    return null;
                }

                keys.InsertRange(0, steps.Select(static each => each.Text));
                value = inner;
            }

            return (value as SlotValue)?.Slot == slot ? keys : null;
        }
    }
}
