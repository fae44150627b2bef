using System.Collections.Immutable;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Admin.Restoring;

/// <summary>
/// Imports selected tables and their dependencies from one catalog into another. An instance is used once, inside a transaction.
/// </summary>
/// <remarks>
/// The two catalogs have independent ids, so objects are matched by name and imported objects get new ids. Stored rows contain no such ids,
/// only column numbers and enum label numbers, which are preserved.
/// </remarks>
internal sealed class TableImport(CatalogImage source, CatalogImage target, TransactionStore store)
{
    private readonly CatalogChange _change = new(store, target);
    private readonly Dictionary<uint, long> _added = [];        // from an oid of the source to its id in the target
    private readonly HashSet<(string Schema, string Name)> _names = [];
    private readonly HashSet<string> _schemas = [.. target.Schemas];
    private readonly HashSet<long> _referenced = [];
    private readonly List<string> _warnings = [], _differences = [];

    /// <summary>Maps the OID that each imported object has in the source to its new id.</summary>
    public IReadOnlyDictionary<uint, long> Added => _added;

    /// <summary>What has come back in another form, such as under another name.</summary>
    public IEnumerable<string> Warnings => _warnings.Distinct(StringComparer.Ordinal);

    /// <summary>What could not be brought back. The caller has to accept that.</summary>
    public IEnumerable<string> Differences => _differences.Distinct(StringComparer.Ordinal);

    /// <param name="tables">The source tables, with their storage ids in the target.</param>
    /// <param name="sequences">The sequences to add, with their state ids in the target.</param>
    /// <param name="needs">The dependencies of the tables.</param>
    /// <exception cref="InvalidOperationException">An object in the target conflicts with the import.</exception>
    public void Run(IReadOnlyList<Table> tables, IReadOnlyList<Sequence> sequences, TableDependencies needs)
    {
        foreach (Table table in tables)
        {
            if (table is { IsPartitioned: true } or { Parent: not 0 } or { Inherits: not [] })
            {
                throw new InvalidOperationException($"The table {table.Name} is partitioned or has a parent, and cannot be restored by "
                    + "itself. Restore its database under another name, and copy the rows. No table was restored.");
            }

            if (table.Columns.FirstOrDefault(static column => StoredRowTypes.AreIn(column.DeclaredType)) is { } storing)
            {
                throw new InvalidOperationException($"The column {storing.Name} of {table.Name} stores the row type of a table or view. "
                    + "Restore its database under another name, and copy the rows. No table was restored.");
            }

            RequireFree(table.Schema, table.Name);
            _added[Oids.Of(table.Oid)] = IdOf(table.Id);
        }

        UserTypes types = AddObjects(needs);
        foreach (Sequence sequence in sequences)
            Add(sequence);
        foreach (Table table in tables)
            Add(table, types);
        foreach (Table table in tables)
        {
            AddRules(table);
            _differences.AddRange(FindLostUsers(table));
        }

        foreach (Routine routine in needs.Objects.OfType<Routine>().Where(static each => each.BodyKind == RoutineBodyKind.Text))
            _differences.AddRange(FindMissingNames(routine));
        AddPrivilegesAndComments();
        _change.Finish();
    }

    /// <summary>Returns the OID that an object of the source has in the target after the import, or null if it is missing.</summary>
    public uint? FindOid(uint oid)
    {
        uint whole = CatalogTypes.SourceOf(oid);
        uint? found = whole < Oids.FirstUserOid ? whole : _added.TryGetValue(whole, out long id) ? Oids.Of(id)
            : source.Defined.Find(whole) is { } item ? FindInTarget(item)?.Oid
            : Definition.NameOf(source, whole) is not var (schema, name) ? null
            : schema is null ? target.Objects.FindSchema(name)?.Oid
            : target.Objects.FindRelation([schema, name], EvaluationContext.Default)?.Oid;
        return found | (oid ^ whole);
    }

    // ---- types, routines, extensions

    private UserTypes AddObjects(TableDependencies needs)
    {
        Dictionary<uint, UserType?> types = [];
        foreach (SchemaObject item in needs.Objects)
        {
            if (FindInTarget(item) is { } there)
            {
                if (needs.ShapesRows(item) && !IsCompatible(item, there))
                    throw ConflictError(
                        $"The {NamedObject.Of(there)} of the cluster differs from the one with which the rows were written");
                continue;
            }

            SchemaObject added = Renumber(item) with { Id = IdOf(item.Id) };
            if (added is UserType type)
            {
                RequireFree(type.Schema, type.Name);
                types[type.Oid] = type;
            }

            AddSchema(item.Schema);
            Put(ObjectTables.RowOf(added));
        }

        return target.Defined.Types.With(types);
    }

    private SchemaObject? FindInTarget(SchemaObject item) => target.Defined.All.FirstOrDefault(there => (item, there) switch
    {
        _ when there.Name != item.Name => false,
        (Extension, Extension) => true,
        (TextSearchObject or CollationDefinition, _) => there.GetType() == item.GetType() && there.Schema == item.Schema,
        (UserType, UserType) => there.Schema == item.Schema,
        (Routine ours, Routine theirs) => there.Schema == item.Schema && ours.InputTypes.Select(TypeOf).SequenceEqual(theirs.InputTypes),
        _ => false,
    });

    // The target's type is compatible if its enum has only gained labels, or its domain has only lost constraints.
    private bool IsCompatible(SchemaObject item, SchemaObject there) => (item, there) switch
    {
        (UserType ours, UserType theirs) => ours.Kind == theirs.Kind && (ours.IsNotNull || !theirs.IsNotNull)
            && ours.Labels.All(label => theirs.Labels.Any(other => (other.Name, other.Order) == (label.Name, label.Order)))
            && ours.Parts.Select(Renumber).SequenceEqual(theirs.Parts.Select(static part => part with { Id = null }))
            && theirs.Checks.All(check => !check.IsValidated || ours.Checks.Any(other =>
                other.IsValidated && StoredSpelling.AreSame(other.Condition, check.Condition, HasArrayDomainBesides(theirs)))),
        (TextSearchObject, _) => ObjectTables.RowOf(Renumber(item) with { Id = there.Id }).Value.AsSpan()
            .SequenceEqual(ObjectTables.RowOf(there).Value),
        (Routine ours, Routine theirs) => ours.Body == theirs.Body && ours.Parts.Select(Renumber).SequenceEqual(theirs.Parts)
            && ours.Parameters.Where(static each => each.IsInput).Zip(theirs.Parameters.Where(static each => each.IsInput))
                .All(static each => IsCompatible(each.First, each.Second))
            && ours.AllSettings.SequenceEqual(theirs.AllSettings)
            && (TypeOf(ours.Result), ours.IsStrict, ours.Volatility) == (theirs.Result, theirs.IsStrict, theirs.Volatility),
        (CollationDefinition { Rules: var ours }, CollationDefinition { Rules: var theirs }) =>
            (ours.Provider, ours.Locale, ours.IsDeterministic) == (theirs.Provider, theirs.Locale, theirs.IsDeterministic),
        _ => true,
    };

    // The body refers to a parameter by its name, and a call in an index may rely on its default. A name or a default may be new.
    private static bool IsCompatible(RoutineParameter ours, RoutineParameter theirs) => (ours.Name.Length == 0 || ours.Name == theirs.Name)
        && (ours.Default is null || (theirs.Default is not null && StoredSpelling.AreSame(ours.Default, theirs.Default, false)));

    // In a domain's own check, VALUE has the underlying type.
    private bool HasArrayDomainBesides(UserType domain) =>
        target.Defined.Types.Definitions.Any(each => each.Oid != domain.Oid && target.Types.Get(each.Oid).Base.IsArray);

    private SchemaObject Renumber(SchemaObject item) => item switch
    {
        UserType type => type with
        {
            Labels = [.. type.Labels.Select(label => label with { Id = _change.TakeId() })],
            Parts = [.. type.Parts.Select(Renumber)],
            Checks = [.. type.Checks.Select(check => check with { Id = IdOf(check.Id) })],
        },
        TextSearchConfiguration configuration => configuration with
        {
            Mappings = configuration.Mappings.ToImmutableSortedDictionary(
                static each => each.Key, each => Array.ConvertAll(each.Value, OidOf)),
        },
        Routine routine => routine with
        {
            Result = TypeOf(routine.Result),
            Parameters = [.. routine.Parameters.Select(each => each with { Type = TypeOf(each.Type) })],
            Parts = [.. routine.Parts.Select(Renumber)],
        },
        CollationDefinition collation => collation with { Rules = Renumber(collation.Rules)! },
        _ => item,
    };

    private TypePart Renumber(TypePart part) => part with { Type = TypeOf(part.Type), Collation = Renumber(part.Collation), Id = null };

    private RoutinePart Renumber(RoutinePart part) =>
        part with { Oid = source.Defined.Find(part.Oid) is Routine ? OidOf(part.Oid) : TypeOf(part.Oid) };

    private Collation? Renumber(Collation? collation) =>
        collation is { IsUserDefined: true } ? collation with { Oid = OidOf(collation.Oid) } : collation;

    /// <summary>Returns the OID that an object has in the target, or will have there. That of a built-in one is the same.</summary>
    private uint OidOf(uint oid) => source.Defined.Find(oid) is { } item ? FindInTarget(item)?.Oid ?? Oids.Of(IdOf(item.Id)) : oid;

    private uint TypeOf(uint oid) => source.Defined.Types.Find(oid & ~UserTypes.ArrayBit)?.Definition is UserType type
        ? (FindInTarget(type)?.Oid ?? Oids.Of(IdOf(type.Id))) | (oid & UserTypes.ArrayBit)
        : oid;

    // ---- relations

    private void Add(Sequence sequence)
    {
        bool isOwned = IsAdded(sequence.OwnerTable);
        if (!isOwned)
            RequireFree(sequence.Schema, sequence.Name);
        AddSchema(sequence.Schema);
        Put(CatalogRows.Of(sequence with
        {
            Id = IdOf(sequence.Id),
            Name = isOwned ? ChooseName(sequence.Schema, sequence.Name) : sequence.Name,
            OwnerTable = isOwned ? IdOf(sequence.OwnerTable) : 0,
            OwnerColumn = isOwned ? sequence.OwnerColumn : 0,
        }));
    }

    private void Add(Table table, UserTypes types)
    {
        AddSchema(table.Schema);
        Table added = table with
        {
            Id = IdOf(table.Id),
            Oid = IdOf(table.Id),
            Columns = [.. table.Columns.Select(column => column with
            {
                Type = types.Find(TypeOf(column.DeclaredType.Oid))!.WithOwn(Renumber(column.DeclaredType.OwnCollation)),
                SequenceId = column.SequenceId is { } id ? SequenceOf(source.GetSequence(id)) : null,
            })],
            Indexes = [.. table.Indexes.Select(index => index with
            {
                Oid = IdOf(index.Oid),
                Name = index.IsHidden ? index.Name : ChooseName(table.Schema, index.Name),
            })],
            Checks = [.. table.Checks.Select(check => check with { Oid = IdOf(check.Oid) })],
            ForeignKeys = [.. table.ForeignKeys.Select(key => Redirect(table, key)).OfType<ForeignKey>()],
            Statistics = [.. table.Statistics.Select(each => Renumber(table, each))],
        };
        foreach (StoredEntry row in CatalogRows.Of(added))
            Put(row);
    }

    private ExtendedStatistics Renumber(Table table, ExtendedStatistics statistics)
    {
        AddSchema(statistics.Schema);
        HashSet<string> taken = [.. target.GetStatistics().Select(static each => each.Statistics)
            .Where(each => each.Schema == statistics.Schema).Select(static each => each.Name)];
        string name = statistics.Name;
        for (int number = 1; taken.Contains(name) || (name != statistics.Name && table.Statistics.Any(each => each.Name == name)); number++)
            name = WithSuffix(statistics.Name, number);
        if (name != statistics.Name)
            _warnings.Add($"{statistics.Name} is restored as {name}, since its name is taken.");
        return statistics with { Id = IdOf(statistics.Id), Name = name };
    }

    // Their texts are bound afterwards, by ImportedDefinitions. One that lacks an object fails when it is used, so it lets nothing pass.
    private void AddRules(Table table)
    {
        if (source.FindRules(table.Id) is not { } rules)
            return;
        RowRules added = rules with
        {
            Relation = IdOf(table.Id),
            DisabledConstraints = [.. rules.DisabledConstraints.Where(IsAdded).Select(IdOf)],
        };
        added = added.With(rules.All.Select(rule => Renumber(table, rule)).OfType<RowRule>());
        if (!added.IsEmpty)
            _change.Put(added);
    }

    private RowRule? Renumber(Table table, RowRule rule)
    {
        switch (rule)
        {
            case Trigger trigger:
                return trigger with
                {
                    Id = IdOf(trigger.Id),
                    Function = OidOf(trigger.Function),
                    Constraint = trigger.Constraint == 0 ? 0 : IdOf(trigger.Constraint),
                    Referenced = trigger.Referenced != 0 && FindOid(Oids.Of(trigger.Referenced)) is { } other ? Oids.IdOf(other) : 0,
                };
            case Policy policy:
                uint[] roles = [.. policy.Roles.Select(RoleOf).OfType<uint>()];
                if (roles.Length > 0)
                    return policy with { Id = IdOf(policy.Id), Roles = roles };
                _differences.Add($"The policy {policy.Name} of {table.Name} is left out: the cluster has none of its roles.");
                return null;
            default:
                return rule with { Id = IdOf(rule.Id) };
        }
    }

    // These objects of the cluster used the table at the time of the backup. They now use its renamed successor, or nothing.
    private IEnumerable<string> FindLostUsers(Table table)
    {
        foreach (Reference reference in source.ReferencesTo(table.Id))
        {
            if (!IsAdded(reference.Table.Id) && target.TryGetTable(reference.Table.Schema, reference.Table.Name, out _))
                yield return $"The foreign key {reference.Key.Name} of {reference.Table.Name} does not refer to the restored {table.Name}.";
        }

        foreach (View view in source.Views.Where(view => view.Sources.Contains(table.Id)))
        {
            if (target.TryGetView(view.Schema, view.Name, out _) || target.TryGetTable(view.Schema, view.Name, out _))
                yield return $"The view {view.Name} does not read the restored {table.Name} until it is created again.";
            else
                _warnings.Add($"The view {view.Name} on {table.Name} is not restored with it.");
        }

        foreach (Publication publication in source.Defined.All.OfType<Publication>().Where(each => each.Tables.ContainsKey(table.Id)))
        {
            if (target.Defined.All.OfType<Publication>().Any(there => there.Name == publication.Name && !there.IsOfAllTables))
                yield return $"The publication {publication.Name} does not have the restored {table.Name} until it is added again.";
        }
    }

    // Such a body is bound only when it runs. A function on a table's row type is not imported with it, and neither is another relation.
    private IEnumerable<string> FindMissingNames(Routine routine)
    {
        if (FindInTarget(routine) is Routine there && there.Body != routine.Body)
            yield break;
        List<Token> tokens = Lexer.Read(routine.Body, null, out _);
        for (int at = 1; at < tokens.Count - 1; at++)
        {
            if (tokens[at].Kind == TokenKind.String)
                continue;
            string name = tokens[at].Text;
            Token before = at > 2 && tokens[at - 1].Is(".") ? tokens[at - 3] : tokens[at - 1];
            if (tokens[at + 1].Is("(") && source.Defined.OverloadsOf(name) is { } called && target.Defined.OverloadsOf(name) is null
                && !called.Any(each => IsAdded(each.Id)))
            {
                yield return $"The function {routine.Name} calls {name}, which is not restored with it.";
            }
            else if (before.Text is "from" or "join" or "update" or "into" && !tokens[at + 1].Is(".")
                && source.Schemas.Any(schema => source.IsTaken(schema, name))
                && !_schemas.Any(schema => target.IsTaken(schema, name) || _names.Contains((schema, name))))
            {
                yield return $"The function {routine.Name} uses {name}, which the cluster does not have.";
            }
        }
    }

    private long SequenceOf(Sequence sequence) =>
        !IsAdded(sequence.Id) && target.TryGetSequence(sequence.Schema, sequence.Name, out Sequence? there) ? there.Id : IdOf(sequence.Id);

    // Points a foreign key at its table in the target, or returns null if the target has no such table and key.
    private ForeignKey? Redirect(Table table, ForeignKey key)
    {
        if (IsAdded(key.ReferencedTable))
            return key with { Oid = IdOf(key.Oid), ReferencedTable = IdOf(key.ReferencedTable) };
        Table was = source.GetTable(key.ReferencedTable);
        if (!target.TryGetTable(was.Schema, was.Name, out Table? now) || FindKey(was, key, now) is not { } columns)
        {
            _differences.Add($"The foreign key {key.Name} of {table.Name} is left out: the cluster has no table {was.Name} with that key.");
            return null;
        }

        // Change the referenced table's epoch, because a statement planned earlier does not know about the new foreign key.
        if (_referenced.Add(now.Id))
        {
            Guid epoch = store.NextRowId();
            _change.Replace(now, now with { Epoch = epoch });
            foreach (int part in TableEpoch.PartsIn(TableEpoch.SlotsOf(now)).Concat(TableEpoch.InnerPartsOf(now)))
                store.Put(TableEpoch.KeyOf(now, part), epoch.ToByteArray());
        }

        _warnings.Add($"The foreign key {key.Name} of {table.Name} is not valid until it is validated: {was.Name} is from another time.");
        return key with { Oid = IdOf(key.Oid), ReferencedTable = now.Id, ReferencedColumns = columns, IsValidated = false };
    }

    private int[]? FindKey(Table was, ForeignKey key, Table now)
    {
        int[] columns = [.. key.ReferencedColumns.Select(id => was.Columns[was.IndexOfColumn(id)]).Select(wanted =>
            now.Columns.FirstOrDefault(column => column.Name == wanted.Name && column.Type.Oid == TypeOf(wanted.Type.Oid))?.Id ?? 0)];
        return target.FindMaterialized(now.Id) is null && !now.IsPartitioned
            && now.Indexes.Any(index => index.IsKey && columns.ToHashSet().SetEquals(index.Columns.Select(static each => each.ColumnId)))
            ? columns : null;
    }

    // ---- privileges

    private void AddPrivilegesAndComments()
    {
        foreach ((uint oid, long id) in _added)
        {
            if (OwnerOf(oid) is var owner && owner != Role.Administrator.Oid)
                _change.SetOwner(Oids.Of(id), owner);
        }

        foreach (((uint oid, int column), IReadOnlyList<PrivilegeGrant> grants) in source.Security.Grants)
        {
            if (!_added.TryGetValue(oid, out long id))
                continue;
            _change.SetAccess(Oids.Of(id), column, [.. grants.Where(grant => RoleOf(grant.Grantee) is not null)
                .Select(grant => grant with { Grantee = RoleOf(grant.Grantee)!.Value, Grantor = RoleOf(grant.Grantor) ?? OwnerOf(oid) })]);
        }

        foreach ((CommentKey key, string text) in source.Defined.Comments)
        {
            if (_added.TryGetValue(key.Oid, out long id))
                Put(ObjectTables.RowOf(key with { Oid = Oids.Of(id) }, text));
        }
    }

    private uint OwnerOf(uint oid) => RoleOf(source.Security.OwnerOf(oid))
        ?? (source.Defined.Routines.GetValueOrDefault(oid) is { IsSecurityDefiner: true } routine
            ? throw new InvalidOperationException(
                $"The function {routine.Name} runs with the privileges of {source.Security.GetOwner(oid).Name}. Create that role first. "
                + "No table was restored.")
            : Role.Administrator.Oid);

    private uint? RoleOf(uint oid)
    {
        if (oid == Role.Public || source.Security.Find(oid) is not { } role)
            return oid;
        uint? found = target.Security.Find(role.Name)?.Oid;
        if (found is null)
        {
            _differences.Add(
                $"The cluster has no role {role.Name}: its privileges are left out, and what it owned is the administrator's.");
        }

        return found;
    }

    // ---- names and ids

    private bool IsAdded(long id) => _added.ContainsKey(Oids.Of(id));

    private long IdOf(long id) => IsAdded(id) ? _added[Oids.Of(id)] : _added[Oids.Of(id)] = _change.TakeId();

    private void AddSchema(string name)
    {
        if (source.HasSchema(name) && _schemas.Add(name))
            Put(CatalogRows.OfSchema(name, IdOf(source.GetSchemaOid(name))));
    }

    private bool TryTake(string schema, string name) =>
        !target.IsTaken(schema, name) && target.Defined.Types.Find(schema, name) is null && _names.Add((schema, name));

    private void RequireFree(string schema, string name)
    {
        if (!TryTake(schema, name))
            throw ConflictError($"The cluster has {Identifiers.Quote(schema)}.{Identifiers.Quote(name)} already");
    }

    // A table that was renamed to make room for the restore keeps the names of its indexes and sequences, so these get a numeric suffix.
    private string ChooseName(string schema, string name)
    {
        if (TryTake(schema, name))
            return name;
        for (int number = 1; ; number++)
        {
            string other = WithSuffix(name, number);
            if (source.IsTaken(schema, other) || !TryTake(schema, other))
                continue;
            _warnings.Add($"{name} is restored as {other}, since its name is taken.");
            return other;
        }
    }

    private static string WithSuffix(string stem, int number)
    {
        while (System.Text.Encoding.UTF8.GetByteCount($"{stem}{number}") > Identifiers.BytesMax || char.IsHighSurrogate(stem[^1]))
            stem = stem[..^1];
        return $"{stem}{number}";
    }

    private void Put(StoredEntry row) => store.Put(row.Key, row.Value);

    public static InvalidOperationException ConflictError(string what) =>
        new($"{what}. Rename or drop it, or restore into another cluster. No table was restored.");
}
