using System.Runtime.CompilerServices;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The variables of one call. Their values are the row over which simple expressions are evaluated.</summary>
/// <remarks>
/// Values are immutable everywhere else. Here a loop may extend a text or assign to an array's elements without copying the whole value
/// each time, so this class has to know when a value may be seen from elsewhere.
/// </remarks>
internal sealed class BlockVariables(BlockProgram program, BlockContext context, DeclaredTypes declared)
{
    // Shorter texts are cheaper to copy than to keep in pieces.
    private const int BuiltLengthMin = 256;

    private readonly SqlValue[] _values = new SqlValue[declared.Types.Length];

    // The arrays that were copied for an assignment, and that nothing but their variable can refer to.
    private Dictionary<int, SqlArray>? _owned;

    // The texts that were extended since they were last read. The variable itself still has an earlier value.
    private Dictionary<int, StringBuilder>? _texts;

    // The values as they were before DDL changed their row types. If that DDL is rolled back, a dropped field returns.
    private Dictionary<int, (Datum Value, CatalogImage Catalog, object Result)>? _reshaped;

    /// <summary>The current type of each variable, which for a record is that of its value.</summary>
    public SqlType[] Types { get; } = declared.Types.AsSpan().ToArray();

    /// <summary>The catalog that <see cref="Types"/> are from.</summary>
    public CatalogImage Catalog { get; private set; } = declared.Catalog;

    public ValueConverter Converter => new(context);

    public bool IsOpen(int slot) => declared.AreOpen[slot];

    public void Reset()
    {
        _reshaped = null;
        (_owned, _texts) = (null, null);
        for (int slot = 0; slot < _values.Length; slot++)
        {
            _values[slot] = default;
            if (declared.AreOpen[slot])
                Types[slot] = declared.Types[slot];
        }

        SetFound(isFound: false);
    }

    public Datum Get(int slot)
    {
        Share([slot]);
        return new Datum(Datum.TypeFor(Types[slot]), _values[slot]);
    }

    /// <summary>Stores a value that is known to have the variable's type.</summary>
    public void Set(int slot, SqlValue value) => value.CopyTo(ref _values[slot]);

    public void SetFound(bool isFound) => Set(program.FoundSlot, SqlValue.From(isFound));

    public void Store(int slot, Datum value)
    {
        SqlValue stored = declared.AreOpen[slot] ? Adopt(slot, value) : Converter.Convert(value, Types[slot], declared.Modifiers[slot]);
        if (stored.IsNull && program.Variables[slot] is { IsNotNull: true } variable)
            throw new SqlException(
                SqlState.NullNotAllowed, $"null value cannot be assigned to variable \"{variable.Name}\" declared NOT NULL");
        stored.CopyTo(ref _values[slot]);
        _texts?.Remove(slot);
        _reshaped?.Remove(slot);
    }

    private SqlValue Adopt(int slot, Datum value)
    {
        Types[slot] = declared.Types[slot] == SqlTypes.Any ? value.Type == SqlTypes.Unknown ? SqlTypes.Text : value.Type
            : value.Value.IsNull ? value.Type.IsRow ? value.Type : SqlTypes.Record
            : value.Type.IsRow ? RowShapes.Of(value)
            : throw new SqlException(SqlState.FeatureNotSupported, "input of anonymous composite types is not implemented");
        return value.Value;
    }

    public void Assign(BlockTarget target, Datum value, ReadOnlySpan<Datum> subscripts)
    {
        (int slot, SqlType type) = (target.Slot, Types[target.Slot]);
        if (target.Path.Length == 0)
        {
            Store(slot, value);
        }
        else if (!Array.TrueForAll(target.Path, static part => part is { Field: null, IsSlice: false })
            || !TrySetElement(slot, subscripts, value))
        {
            _values[slot] = Converter.SetPart(
                _values[slot], new TypeField(program.Variables[slot].Name, type, declared.Modifiers[slot]), target.Path, subscripts, value);
        }
    }

    private bool TrySetElement(int slot, ReadOnlySpan<Datum> subscripts, Datum value)
    {
        // Points, cubes and multiranges are kept as arrays too, so the value alone does not tell.
        if (_values[slot].Reference is not SqlArray array || array.Lengths.Length != subscripts.Length
            || Types[slot] is not { IsDomain: false, Element: { } elementType })
            return false;
        long at = 0;
        for (int i = 0; i < subscripts.Length; i++)
        {
            // Only an array of one dimension can grow.
            if (Converter.Convert(subscripts[i], SqlTypes.Int4) is not { IsNull: false, Integer: < int.MaxValue and long index }
                || index < array.LowerBounds[i] || index - array.LowerBounds[i] >= array.Lengths[i] + (subscripts.Length == 1 ? 1 : 0))
                return false;
            at = (at * array.Lengths[i]) + index - array.LowerBounds[i];
        }

        SqlValue element = Converter.Convert(value, elementType, declared.Modifiers[slot]);
        if (at == array.AsSpan().Length)
        {
            _values[slot] = SqlValue.From(array.Extend([element]));
            return true;
        }

        if (!ReferenceEquals((_owned ??= []).GetValueOrDefault(slot), array))
            _values[slot] = SqlValue.From(_owned[slot] = array = array with { Elements = array.AsSpan().ToArray() });
        array.Elements[at] = element;
        return true;
    }

    /// <summary>Assigns a result row, or NULLs if there is none. A single target of a row type takes all columns.</summary>
    public void AssignRow(BlockTarget[] targets, SqlType shape, SqlValue[]? row)
    {
        if (targets is not [{ Path: [] } only] || !Types[only.Slot].IsRow)
        {
            AssignEach(targets, shape.Fields!, row);
            return;
        }

        // Without a row there is nothing to convert, so the domains of the variable's fields are not checked.
        if (row is null && !IsOpen(only.Slot))
            shape = Types[only.Slot].Base;
        Store(only.Slot, new Datum(shape, RowShapes.CreateRow(shape, row ?? new SqlValue[shape.Fields!.Count])));
    }

    /// <summary>Assigns a row of a loop whose query began under the catalog <paramref name="then"/>, before DDL.</summary>
    /// <remarks>Its columns belong to the fields that a <c>%rowtype</c> variable had then, and its rows have their old fields.</remarks>
    public void AssignOlderRow(BlockTarget[] targets, SqlType shape, SqlValue[] row, CatalogImage then)
    {
        if (targets is [{ Path: [], Slot: int slot }] && !IsOpen(slot) && Types[slot] is { IsRow: true, IsUserDefined: true } type
            && then.Types.Find(type.Oid) is { } old)
        {
            SqlValue value = Converter.Convert(new Datum(shape, RowShapes.CreateRow(shape, row)), old);
            Store(slot, new Datum(type.Base, Converter.Follow(value, old, type, then)));
            return;
        }

        Datum now = Converter.Follow(new Datum(shape, RowShapes.CreateRow(shape, row)), then);
        AssignRow(targets, now.Type, now.Value.Record.Values);
    }

    public void AssignEach(BlockTarget[] targets, IReadOnlyList<TypeField> fields, SqlValue[]? row)
    {
        if (row is not null && fields.Count != targets.Length)
            context.ReportUnevenAssignment();
        for (int i = 0; i < targets.Length; i++)
            Assign(targets[i], row is not null && i < fields.Count ? new Datum(Datum.TypeFor(fields[i].Type), row[i]) : Datum.Null, []);
    }

    /// <summary>Evaluates an expression that calls no routine as a step.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public Datum Evaluate(BlockBinding binding)
    {
        if (_texts is not null)
            Flush(binding.Slots, except: -1);
        Datum result = new(binding.Type, binding.Value!.Evaluate(_values, context.Run));
        if (_owned is not null && result.Value.Reference is SqlArray or SqlRecord)
            Share(binding.Slots);
        return result;
    }

    /// <summary>Runs <c>s := s || …</c> without copying the text. Returns false if it has to be run like any other assignment.</summary>
    public bool TryAppend(BlockBinding binding)
    {
        int slot = binding.ExtendedSlot;
        SqlValue old = _values[slot];
        if (Types[slot] != SqlTypes.Text || old.Reference is not string { Length: >= BuiltLengthMin })
            return false;
        _texts ??= [];
        Flush(binding.Slots, except: slot);
        SqlValue added;
        try
        {
            _values[slot] = SqlValue.From("");
            added = binding.Value!.Evaluate(_values, context.Run);
        }
        finally
        {
            _values[slot] = old;
        }

        if (added.IsNull)
        {
            Store(slot, Datum.Null);
            return true;
        }

        StringBuilder text = _texts.GetValueOrDefault(slot) ?? (_texts[slot] = new StringBuilder(old.Text));
        Texts.CheckSize((long)text.Length + added.Text.Length);
        text.Append(added.Text);
        return true;
    }

    /// <summary>Returns the values for a statement or a call, which reads the given slots and may keep their values.</summary>
    public SqlValue[] Copy(ReadOnlySpan<int> slots, int width = 0)
    {
        Share(slots);
        SqlValue[] row = new SqlValue[Math.Max(width, _values.Length)];
        _values.AsSpan().CopyTo(row);
        return row;
    }

    /// <summary>Like <see cref="Copy"/>, for a statement that has evaluated all its expressions before the next step.</summary>
    public SqlValue[] Lend(ReadOnlySpan<int> slots)
    {
        Share(slots);
        return _values;
    }

    private void Share(ReadOnlySpan<int> slots)
    {
        if (_texts is not null)
            Flush(slots, except: -1);
        for (int i = 0; _owned is not null && i < slots.Length; i++)
            _owned.Remove(slots[i]);
    }

    private void Flush(ReadOnlySpan<int> slots, int except)
    {
        foreach (int slot in slots)
        {
            if (slot != except && _texts!.Remove(slot, out StringBuilder? text))
                _values[slot] = SqlValue.From(text.ToString());
        }
    }

    public bool HaveStricterDomainIn(CatalogImage catalog) => catalog != context.Catalog && Array.Exists(Types, type => type.IsUserDefined
        && type.Contains(part => part is { IsDomain: true, Definition: { } old } && catalog.Types.Find(part.Oid)?.Definition is { } now
            && ((now.IsNotNull && !old.IsNotNull) || now.Checks.Any(check => check.IsValidated && !old.Checks.Contains(check)))));

    // Other fields may have been assigned between the DDL and its rollback, so only those that were gone get their old values.
    private Datum WithReturnedFields(int slot, Datum now)
    {
        if (_reshaped?.GetValueOrDefault(slot) is not ({ } earlier, { } catalog, _) || now.Value.Reference is not SqlRecord row
            || !now.Type.IsRow || Converter.Follow(earlier, catalog) is not { Value.Reference: SqlRecord first } followed
            || RowShapes.AreSame(Types[slot], now.Type) || !RowShapes.AreSame(followed.Type, now.Type))
            return now;
        SqlValue[] values = [.. now.Type.Base.Fields!.Select((field, i) =>
            row.Values[i].IsNull && RowShapes.IndexOf(Types[slot], field.Name) < 0 && first.Values.Length > Types[slot].Base.Fields!.Count
                ? first.Values[i] : row.Values[i])];
        return now with { Value = RowShapes.CreateRow(now.Type.Base, values) };
    }

    /// <summary>Moves the variables of user-defined types to the current catalog, in which DDL may have changed a row type.</summary>
    public void FollowCatalog()
    {
        for (int slot = 0; slot < Types.Length; slot++)
        {
            (Datum old, CatalogImage then) = _reshaped?.GetValueOrDefault(slot) is ({ } earlier, { } catalog, { } result)
                && ReferenceEquals(result, _values[slot].Reference) ? (earlier, catalog) : (new Datum(Types[slot], _values[slot]), Catalog);
            Datum now = WithReturnedFields(slot, Converter.Follow(old, then));
            if (now.Value.Reference is { } reshaped && !ReferenceEquals(reshaped, old.Value.Reference))
                (_reshaped ??= [])[slot] = (old, then, reshaped);
            (Types[slot], _values[slot]) = (now.Type, now.Value);
        }

        Catalog = context.Catalog;
    }
}
