using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>
/// Lets a loop extend a text variable, or assign to the elements of an array variable, without copying the whole value each time.
/// </summary>
/// <remarks>Values are immutable everywhere else, so this class has to know when a variable's value may be seen from elsewhere.</remarks>
internal sealed class InPlaceValues(List<StatementParameter> values)
{
    // The arrays that were copied for an assignment, and that nothing but their variable can refer to.
    private readonly Dictionary<int, SqlArray> _owned = [];

    // The pieces of each text that has been extended since it was last read. The variable itself still has only the first piece.
    private readonly Dictionary<int, (List<string> Pieces, long Length)> _texts = [];

    /// <summary>Returns whether an expression has the form <c>s || a || b</c>, where only the first operand reads the variable.</summary>
    public static bool Extends(BoundExpression value, int index)
    {
        BoundExpression first = value;
        while (first is FunctionValue { Function: { Name: "||", Schema: null }, Operands: [var left, var right] }
            && first.Type == SqlTypes.Text && !SlotFinder.Any(right, slot => slot == index))
            first = left;
        return first != value && first is SlotValue variable && variable.Slot == index;
    }

    public void Append(int index, string piece)
    {
        if (!_texts.TryGetValue(index, out (List<string> Pieces, long Length) text))
            text = ([values[index].Value.Text], values[index].Value.Text.Length);
        Texts.CheckSize(text.Length + piece.Length);
        if (piece.Length > 0)
            text.Pieces.Add(piece);
        _texts[index] = (text.Pieces, text.Length + piece.Length);
    }

    /// <summary>Brings the texts that an expression reads up to date, or all texts if it is null.</summary>
    public void Flush(BoundExpression? reader, int except = -1)
    {
        foreach ((int index, (List<string> pieces, _)) in _texts)
        {
            if (index == except || (reader is not null && !SlotFinder.Any(reader, slot => slot == index)))
                continue;
            values[index] = new StatementParameter(SqlTypes.Text, SqlValue.From(string.Concat(pieces)));
            _texts.Remove(index);
        }
    }

    /// <summary>Returns a variable's array with one element assigned.</summary>
    public SqlValue SetElement(int index, SqlValue subscript, SqlValue element)
    {
        (SqlType type, SqlValue old) = (values[index].Type, values[index].Value);
        if (old.Reference is SqlArray { Lengths: [int length] } array && !subscript.IsNull)
        {
            long at = subscript.Integer - array.LowerBounds[0];
            if (at == length && subscript.Integer < int.MaxValue)
                return SqlValue.From(array.Extend([element]));
            if (at >= 0 && at < length)
            {
                if (!ReferenceEquals(_owned.GetValueOrDefault(index), array))
                    _owned[index] = array = array with { Elements = array.AsSpan().ToArray() };
                array.Elements[at] = element;
                return SqlValue.From(array);
            }
        }

        return SubscriptAssignment.SetArray([old, element, subscript], type.Element!, isSlice: false);
    }

    /// <summary>Notes that arrays may now be referred to from elsewhere, so that the next assignment has to copy.</summary>
    public void Share() => _owned.Clear();

    /// <summary>Drops the pieces of a variable that gets a new value or goes out of scope.</summary>
    public void Discard(int index) => _texts.Remove(index);
}
