using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Syntax.Identifiers;

namespace ShardForge.Sql.Ddl.Definitions;

/// <summary>Prints a definition of the catalog <paramref name="before"/>, so that it means the same in <paramref name="after"/>.</summary>
/// <remarks>
/// The result is SQL that older nodes read too. Whatever needs no change stays as it was written. An instance is used once.
/// <code>
/// select a from public.t               t is renamed to u    select a from public.u AS t
///                                      a is renamed to b    select b AS a from public.t
/// from public.t join s using (a)       a is renamed to b    from public.t AS t (a) join s using (a)
/// select n from public.t, a parameter  t gains a column n   select $1 AS n from public.t
/// public.f(a)                          f is overloaded      public.f((a)::bigint)
/// public.f(a)                          casts cannot decide  pg_oid_16401.public.f((a)::bigint) /*sees 16401 */, from level 5
/// a + b                                + is overloaded      a + b /*sees */, from level 5
/// from (t cross join s) j (a, b)       t gains a column     from (t cross join s) j (a, "new 2 j 1", b)
/// </code></remarks>
internal sealed class DefinitionPrinter(Definition definition, CatalogImage before, CatalogImage after)
{
    private readonly TokenEdits _edits = new(definition.Text);
    private readonly HashSet<int> _aliased = [];

    /// <summary>The kinds of references that are spelled in full even if nothing has changed, as a new definition needs.</summary>
    public ReferenceKind[] SpellsOut { get; init; } = [];

    /// <summary>Chooses the routines whose arguments get casts, so that no other overload takes their calls.</summary>
    public Func<Routine, bool>? Pins { get; init; }

    /// <summary>Whether the text gets a <see cref="Seal"/>, and those calls their ids, which older nodes cannot read.</summary>
    public bool PinsById { get; init; }

    /// <summary>Returns the new text of a literal of a user-defined type.</summary>
    public Func<SqlType, string, string>? Respell { get; init; }

    private List<Token> Tokens => _edits.Tokens;

    private ILookup<uint, ObjectReference> Qualifiers =>
        field ??= definition.References.Where(static each => each.Kind == ReferenceKind.Qualifier).ToLookup(static each => each.Oid);

    private Dictionary<(uint Oid, long Id), string> OldColumns => field ??= ColumnsIn(before);

    private Dictionary<(uint Oid, long Id), string> NewColumns => field ??= ColumnsIn(after);

    // A column that is new or renamed could take over such a name.
    private HashSet<string> GainedNames => field ??= [.. NewColumns.Except(OldColumns).Select(static each => each.Value)];

    public static string Join(string? qualifier, string name) => (qualifier is null ? "" : $"{Quote(qualifier)}.") + Quote(name);

    public string Print()
    {
        foreach (IGrouping<(int Position, ReferenceKind), ObjectReference> same in
            definition.References.GroupBy(static each => (each.Position, each.Kind)))
        {
            if (_edits.Find(same.Key.Position) is { } at)
                Print(same.First(), [.. same], at);
        }

        // A restored text has the seal of another catalog.
        bool seals = PinsById || (Pins is not null && !Seal.Read(definition.Text).IsNone);
        return seals ? Seal.Remove(_edits.ToString()) + Seal.Of(definition.FindCallees(after)).Suffix : _edits.ToString();
    }

    private void Print(ObjectReference reference, ObjectReference[] same, int at)
    {
        (string? Schema, string Name) old = Definition.NameOf(before, reference.Oid).GetValueOrDefault();
        (string? schema, string name) = Definition.NameOf(after, reference.Oid) ?? old;
        bool isMoved = old != (schema, name) || (name is not null && SpellsOut.Contains(ReferenceKind.Object));
        (string written, bool isString) = (Tokens[at].Text, Tokens[at].Kind == TokenKind.String);
        Routine? routine = after.Defined.Routines.GetValueOrDefault(reference.Oid);
        bool isContested = routine is not null && Pins?.Invoke(routine) == true;
        switch (reference.Kind)
        {
            case ReferenceKind.Object:
                string pin = _edits.IsPinned(at) || (isContested && PinsById) ? $"{ObjectName.PinOf(reference.Oid)}." : "";
                if (isMoved)
                    Replace(reference, at, _edits.CountParts(at), pin + Join(schema, name!), old.Name == name ? null : old.Name);
                if (isContested && routine is { IsAggregate: false, IsProcedure: false } && Tokens[at + _edits.CountParts(at)].Is("("))
                    CastArguments(at + _edits.CountParts(at), [.. routine.Parameters.Where(static each => each.IsInput)]);
                break;
            case ReferenceKind.Relation when isMoved:
                PrintRelation(reference, at, old.Name, schema!, name!);
                break;
            case ReferenceKind.Relation when reference.KeepsName && before != after:
                PrintColumnAliases(reference, at, schema!, name!);
                break;
            case ReferenceKind.Member when isMoved && char.IsLetter(reference.Name![0]):
                _edits.ReplaceName(at, Join(schema, reference.Name));
                break;
            case ReferenceKind.Member when isMoved && Tokens[at].Is("operator") && Tokens[at + 3].Is("."):
                _edits.Replace(at + 2, 1, Quote(schema!));
                break;
            case ReferenceKind.Literal when isString && name is not null && (isMoved || reference.Part == SqlTypes.RegProcedure.Oid):
                PrintLiteral(at, after.Types.Get((uint)reference.Part), Join(schema, name), routine, isContested);
                break;
            case ReferenceKind.Alias when before != after:
                PrintColumnList(same, at);
                break;
            case ReferenceKind.Value when isString && (same[^1].Name
                ?? (before.Types.Find(reference.Oid) is { } type ? Respell?.Invoke(type, written) : null)) is { } value:
                _edits.Replace(at, 1, ExpressionText.Write(new StringLiteral(0, value)));
                break;
            case ReferenceKind.Column or ReferenceKind.Field:
                string now = NameOf(reference, written);
                bool qualifies = (GainedNames.Contains(now) && IsTaken(now)) || (reference.Oid != 0 && SpellsOut.Contains(reference.Kind));
                if (now != written || (qualifies && reference.Table is not null))
                    Replace(reference, at, 1, Join(qualifies ? reference.Table : null, now), now == written ? null : written);
                break;
            case ReferenceKind.Star when same.Any(each => each.Oid != 0 && SpellsOut.Contains(each.Kind))
                || NewColumns.Except(OldColumns).Any(gained => MayShow(same, gained.Key.Oid)):
                string list = string.Join(", ", same.Select(each => NameOf(each, each.Name!) is var column && column == each.Name
                    ? Join(each.Table, column) : $"{Join(each.Table, column)} AS {Quote(each.Name!)}"));
                _edits.ReplaceName(at, Tokens[at].Is("table") ? $"SELECT {list} FROM" : list);
                break;
            case ReferenceKind.Key when after.FindTable(Oids.IdOf(reference.Oid))?.Indexes
                .FirstOrDefault(index => index.Id == reference.Part) is { } key && key.Name != written:
                _edits.Replace(at, 1, Quote(key.Name));
                break;
            case ReferenceKind.Row when !reference.KeepsName && (old.Name != name || GainedNames.Contains(written)):
                _edits.Replace(at, 1, Quote(name!) + (NewColumns.ContainsValue(name!) && !Tokens[at + 1].Is(".") ? ".*" : ""));
                break;
            case ReferenceKind.Qualifier when old.Name != name && after.Defined.Find(reference.Oid) is Routine:
                _edits.Replace(at, 1, Quote(name!));
                break;
            case ReferenceKind.Parameter when GainedNames.Contains(written):
                Replace(reference, at, 1, $"${reference.Part}", written);
                break;
        }
    }

    private Dictionary<(uint, long), string> ColumnsIn(CatalogImage catalog) => before == after ? [] : definition.References
        .Select(each => CatalogTypes.SourceOf((catalog.Defined.Find(each.Oid) as Routine)?.Result ?? each.Oid)).Distinct()
        .SelectMany(oid => Definition.ColumnsOf(catalog, oid), static (oid, column) => ((oid, column.Id), column.Name)).ToDictionary();

    private string NameOf(ObjectReference column, string written) =>
        column.KeepsName ? written : NewColumns.GetValueOrDefault((column.Oid, column.Part), written);

    private bool IsTaken(string name) => _edits.HasName(name) || OldColumns.ContainsValue(name);

    // USING may have merged all columns of a relation into those of another.
    private bool MayShow(ObjectReference[] star, uint oid) => star.Any(each => each.Oid == oid)
        || (definition.References.Any(each => each is { Kind: ReferenceKind.Relation, KeepsName: true } && each.Oid == oid)
            && star.DistinctBy(static each => (each.Table, each.Name)).Count() == star.Length);

    /// <summary>A regproc has only a name, so that of an overloaded routine becomes <c>'f(int)'::regprocedure::regproc</c>.</summary>
    private void PrintLiteral(int at, SqlType type, string name, Routine? routine, bool isContested)
    {
        string cast = Tokens[at + 1].Is("::") ? "" : $"::{type.Name}";
        if (routine is not null && (isContested || type == SqlTypes.RegProcedure))
        {
            name += $"({string.Join(',', routine.InputTypes.Select(after.Types.Get).Select(CatalogObjects.NameOfAnyLength))})";
            cast = type == SqlTypes.RegProcedure ? cast : $"::{SqlTypes.RegProcedure.Name}{cast}";
        }

        _edits.Replace(at, 1, ExpressionText.Write(new StringLiteral(0, name)) + cast);
    }

    /// <summary>Keeps each name of an alias with its column, when the columns before it are dropped or new ones come between.</summary>
    private void PrintColumnList(ObjectReference[] places, int at)
    {
        string[] given = [.. places.Select(static each => each.Name).OfType<string>()];
        string[] wanted = [.. places.SelectMany((each, place) => each.Name is null
            ? NewColumns.Keys.Except(OldColumns.Keys).Where(key => key.Oid == each.Oid)
                .Select(key => $"new {key.Id} {Tokens[at].Text} {place}")
            : OldColumns.ContainsKey((each.Oid, each.Part)) && !NewColumns.ContainsKey((each.Oid, each.Part)) ? [] : [each.Name])];
        if (!wanted.SequenceEqual(given))
            _edits.Replace(at + 1, (2 * given.Length) + 1, wanted is [] ? "" : $"({string.Join(", ", wanted.Select(Quote))})");
    }

    /// <summary>Replaces a name. An item that was named after it keeps <paramref name="oldName"/> as its alias.</summary>
    private void Replace(ObjectReference reference, int at, int count, string text, string? oldName)
    {
        _edits.Replace(at, count, text);
        if (oldName is not null && _edits.Find(reference.AliasAt) is { } last && _aliased.Add(last))
            _edits.Append(last, $" AS {Quote(oldName)}");
    }

    /// <summary>A renamed relation gets its old name as alias, since the text may say <c>users.id</c> elsewhere.</summary>
    /// <remarks>An alias has no schema. So <c>public.users.id</c>, or another relation of that name, needs one that is unused.</remarks>
    private void PrintRelation(ObjectReference relation, int at, string old, string schema, string name)
    {
        string? alias = relation.Name is null && name != old ? old : null;
        if (alias is not null && definition.References.Any(other => other.Oid == relation.Oid
            ? other is { Kind: ReferenceKind.Qualifier, Part: > 1 }
            : other.Kind == ReferenceKind.Relation && (other.Name ?? Definition.NameOf(before, other.Oid)?.Name) == old))
        {
            alias = Enumerable.Range(0, int.MaxValue).Select(i => i == 0 ? name : $"t{i}").First(each => !_edits.HasName(each));
        }

        // A relation that gets its old name back no longer needs the alias.
        if (relation.Name == name && name != old && _edits.Find(relation.AliasAt) is { } last && _edits.TextOf(last - 1, last - 1) == "AS"
            && (!Tokens[last + 1].Is("(") || Tokens[at - 1].Is("into")))
            _edits.Replace(at, last - at + 1, Join(schema, name));
        else
            ReplaceRelation(relation, at, Join(schema, name), alias, columns: "");
    }

    /// <summary>Gives a relation's columns the names that the text knows them by, and keeps new ones out of its joins.</summary>
    private void PrintColumnAliases(ObjectReference relation, int at, string schema, string name)
    {
        int? alias = _edits.Find(relation.AliasAt);
        string[] given = alias is { } first && Tokens[first + 1].Is("(") ? [.. Tokens.Skip(first + 2)
            .TakeWhile(static each => !each.Is(")")).Where(static each => !each.Is(",")).Select(static each => each.Text)] : [];
        Dictionary<long, string> known = Definition.ColumnsOf(before, relation.Oid)
            .Select((each, i) => (each.Id, given.ElementAtOrDefault(i) ?? each.Name)).ToDictionary();
        (long Id, string Name, uint)[] columns = Definition.ColumnsOf(after, relation.Oid);
        string[] wanted = [.. columns.Select(each => known.GetValueOrDefault(each.Id)
            ?? (IsTaken(each.Name) || _edits.HasName("natural") ? $"new {each.Id} {relation.Name ?? name}" : each.Name))];
        if (wanted.SequenceEqual(given.Concat(columns.Skip(given.Length).Select(static each => each.Name))))
            return;
        string list = $" ({string.Join(", ", wanted.Select(Quote))})";
        if (alias is null)
            ReplaceRelation(relation, at, Join(schema, name), name, list);
        else
            _edits.Replace(alias.Value, given.Length == 0 ? 1 : (2 * given.Length) + 2, Quote(relation.Name!) + list);
    }

    // The alias goes after ONLY (t) or t *, and TABLE t becomes a SELECT, because it allows no alias.
    private void ReplaceRelation(ObjectReference relation, int first, string name, string? alias, string columns)
    {
        int last = first + _edits.CountParts(first) - 1;
        if (Tokens[first - 1].Is("(") && Tokens[first - 2].Is("only"))
            (first, last) = (first - 1, last + 1);
        else if (Tokens[last + 1].Is("*"))
            last++;
        int keyword = first - (Tokens[first - 1].Is("only") ? 2 : 1);
        if (Tokens[keyword].Is("table"))
            _edits.Replace(keyword, 1, "SELECT * FROM");
        _edits.Replace(first, last - first + 1, alias is null ? name : $"{name} AS {Quote(alias)}{columns}");
        foreach (ObjectReference each in relation.Name is null ? Qualifiers[relation.Oid] : [])
        {
            if (_edits.Find(each.Position) is { } at && (each.Part > 1 || (alias is not null && alias != Tokens[at].Text)))
                _edits.Replace(at, (2 * (int)each.Part) - 1, alias is null ? name : Quote(alias));
        }
    }

    private void CastArguments(int open, RoutineParameter[] parameters)
    {
        for (int at = open + 1, start = open, place = 0, depth = 1; depth > 0; at++)
        {
            depth += Tokens[at].Is("(") || Tokens[at].Is("[") ? 1 : Tokens[at].Is(")") || Tokens[at].Is("]") ? -1 : 0;
            if (at == start + 1 || (depth > 0 && !(depth == 1 && Tokens[at].Is(","))))
                continue;
            string? name = Tokens[start + 2].Is("=>") || Tokens[start + 2].Is(":=") ? Tokens[start + 1].Text : null;
            if ((name is null ? parameters.ElementAtOrDefault(place) : Array.Find(parameters, each => each.Name == name))
                is { Mode: not ParameterMode.Variadic } parameter && after.Types.Get(parameter.Type).Base is { IsPseudo: false } type
                && !(Tokens[at - 1].Text == type.Name && (Tokens[at - 2].Is("::") || Tokens[at - 3].Text == type.Schema)))
            {
                _edits.Append(name is null ? start : start + 2, "(");
                _edits.Append(at - 1, $")::{CatalogObjects.NameOfAnyLength(type)}");
            }

            (start, place) = (at, place + 1);
        }
    }
}
