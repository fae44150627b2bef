using System.Globalization;
using ShardForge.Metadata;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs CREATE and ALTER for functions and procedures.</summary>
internal sealed class RoutineDefinitions(DdlContext context)
{
    private const int ParametersMax = 100;

    private readonly PlanContext _plan = context.CreatePlan();

    public static Routine? FindSame(CatalogImage catalog, Routine routine) =>
        catalog.Defined.FindRoutines(routine.Name, [routine.Schema])
            .FirstOrDefault(other => other.InputTypes.SequenceEqual(routine.InputTypes));

    public static SqlException Duplicate(Routine routine) =>
        new(SqlState.DuplicateFunction, $"function \"{routine.Name}\" already exists with same argument types");

    public static SqlException IsAggregate(string name) => new(SqlState.WrongObjectType, $"\"{name}\" is an aggregate function");

    private static SqlException Invalid(string message, string? detail = null) =>
        new(SqlState.InvalidFunctionDefinition, message) { Detail = detail };

    public async ValueTask CreateAsync(CreateRoutine create)
    {
        Routine routine = create.Kind switch
        {
            ObjectKind.Aggregate => BuildAggregate(create),
            ObjectKind.Operator or ObjectKind.Cast => new OperatorDefinitions(context, create).Build(),
            _ => Build(create),
        };
        CheckLibrary(routine);
        if (!routine.PrefersBuiltInNames && routine is { Parts: [], BodyKind: RoutineBodyKind.Text } && HasNewerDdl(routine.Body))
        {
            await context.Store.Client.Context.Features.RequireAsync(FeatureLevels.NewerAlterTable, context.Cancellation,
                "Routines with the ALTER TABLE of PostgreSQL 17").ConfigureAwait(false);
            routine = routine with { PrefersBuiltInNames = true };
        }

        Routine? old = FindSame(context.Catalog, routine);
        if (old is not null)
            CheckReplacement(create.IsReplaced ? old : throw Duplicate(routine), routine);

        // A parameter that gains a default or a name lets a routine take more calls, as a new one does.
        if (old?.Parameters.SequenceEqual(routine.Parameters) != true)
            context.Change.OverloadedNames.Add((routine.Schema, routine.Name));
        routine = routine with { Id = old?.Id ?? context.Change.TakeId() };
        SqlType[] inputs = [.. routine.InputTypes.Select(context.Catalog.Types.Get)];
        bool isPolymorphic = inputs.Any(PolymorphicTypes.Is);
        if (routine.BodyKind != RoutineBodyKind.Text)
        {
            routine = isPolymorphic ? throw Invalid("SQL function with unquoted function body cannot have polymorphic arguments")
                : routine with { Body = BindBody(routine) };
        }

        context.Change.Put(routine);
        context.Change.Finish();

        // The body may be recursive, so it is checked against a catalog that already has the routine.
        DdlContext after = await context.ReloadAsync().ConfigureAwait(false);
        if (routine.Parts.Count == 0 && context.Evaluation.Server!.Session.Settings.Find("check_function_bodies") is not ("off" or "false"))
            CheckBody(after.Catalog.Defined.Routines[routine.Oid], isPolymorphic ? null : inputs, after);
    }

    private static bool HasNewerDdl(string body) => Lexer.Read(body, null, out _) is var tokens
        && tokens.Zip(tokens.Skip(1), tokens.Skip(2)).Any(static each => each.First.Kind == TokenKind.Keyword
            && (each.First.Text, each.Second.Text, each.Third.Text)
                is ("set", "expression", "as") or ("set", "statistics", "default") or ("access", "method", "default"));

    private static void CheckLibrary(Routine routine)
    {
        if (routine.Library is not null)
            _ = ExtensionCalls.BindLibraryBody(routine);
    }

    // Whoever calls the routine needs no privilege on the schemas of its types and functions, so its author does.
    private string BindBody(Routine routine)
    {
        PlanContext plan = context.CreatePlan().CreateInner(context.Evaluation.As(Role.Administrator));
        (plan.Names, plan.IsOfNewBody) = (new UsedNames(), true);
        DefinitionSite.BinderOf(routine)(plan);
        foreach (UsedObject used in plan.Objects.Where(static used => used.LiteralType is null))
            Authorization.CheckQualifier(_plan, used.Schema);
        string body = context.Use(routine.Body, plan);

        // The routine must not take its own calls of an overload.
        DefinitionKey key = new(routine.Id, DefinitionKind.Body, Part: 0, Ordinal: 0);
        if (context.Change.CalledNames.Overlaps(context.Change.OverloadedNames))
        {
            context.NewDefinitions[key] =
                context.Definitions.Resolve(new(key, routine.Name, body, DefinitionSite.BinderOf(routine with { Body = body })));
        }

        return body;
    }

    private static void CheckBody(Routine routine, SqlType[]? inputs, DdlContext after)
    {
        if (routine.IsProcedural)
        {
            RoutineCall.Language.Check(routine, after.Catalog, RoutinePlan.Enter(routine, after.Evaluation));
            return;
        }

        try
        {
            RoutinePlan.Parse(routine);
            if (inputs is not null)
                RoutinePlan.Create(RoutineInstance.Create(routine, after.Catalog, inputs), after.Catalog,
                    RoutinePlan.Enter(routine, after.Evaluation).As(Role.Administrator) with { OnlyDescribes = true });
        }
        catch (SqlException error) when (error.Message == ConflictBinder.NoArbiterMessage)
        {
            // PostgreSQL looks for the constraint only when the routine runs.
        }
        catch (SqlException error)
        {
            throw error.Within($"SQL function \"{routine.Name}\"");
        }
    }

    private Routine Build(CreateRoutine create)
    {
        string language = create.Options.FirstOrDefault(static option => option.Name == "language")?.Value
            ?? (create.BodyKind == RoutineBodyKind.Text ? throw Invalid("no language specified") : "sql");
        bool isProcedural = language == Routine.Plpgsql;
        if (isProcedural && create.BodyKind != RoutineBodyKind.Text)
            throw Invalid("inline SQL function body only valid for language SQL");
        IReadOnlyList<string> source = create.Options.FirstOrDefault(static option => option.Name == "as")?.Values ?? [];
        bool isNative = language == "c" && source is ["$libdir/unaccent" or "unaccent", "unaccent_dict"];
        if (isNative && !context.Evaluation.Server!.User.IsSuperuser)
            throw AccessErrors.Denied("permission denied for language c");
        if (language != "sql" && !isProcedural && !isNative)
        {
            throw language is "c" or "internal"
                ? SqlException.NotSupported($"A function or procedure in language {language}", create.Position)
                : new SqlException(SqlState.UndefinedObject, $"language \"{language}\" does not exist");
        }

        if (source.Count > 1 && !isNative)
            throw Invalid($"only one AS item needed for language \"{language}\"");
        if (create.Parameters.Count > ParametersMax)
            throw new SqlException(SqlState.TooManyArguments, $"functions cannot have more than {ParametersMax} arguments");
        List<RoutineParameter> parameters = [];
        foreach (ParameterDefinition parameter in create.Parameters)
            parameters.Add(BuildParameter(parameter, parameters, isProcedural));

        // CALL passes a placeholder for each output, which could not follow a variadic or omitted argument.
        if (create.IsProcedure && parameters.SkipWhile(static each => each is { Mode: not ParameterMode.Variadic, Default: null })
            .Any(static each => !each.IsInput))
            throw Invalid("procedure OUT parameters cannot appear after a VARIADIC parameter or one with a default value");
        Routine routine = new(Id: 0, context.SchemaOf(create.Name), create.Name.Name)
        {
            IsProcedure = create.IsProcedure,
            IsProcedural = isProcedural,
            Parameters = parameters,
            Result = BuildResult(create, parameters, isProcedural).Oid,
            ReturnsSet = create.Result?.IsSetOf ?? parameters.Exists(static each => each.Mode == ParameterMode.Table),
            Body = create.Body ?? throw Invalid("no function body specified"),
            BodyKind = create.BodyKind,
            PrefersBuiltInNames = context.Store.Client.Context.Features.IsAgreed(FeatureLevels.BuiltInNamesFirst),
            Parts = isNative ? [new RoutinePart(Routine.LibraryRole, source[0], Oid: 0)] : [],
            Cost = isNative ? 1 : 100,
        };
        return create.Options.Where(static option => option.Name is not ("as" or "language")).Aggregate(routine, Apply);
    }

    private Routine BuildAggregate(CreateRoutine create)
    {
        List<RoutineParameter> parameters = [];
        foreach (ParameterDefinition parameter in create.Parameters)
        {
            parameters.Add(_plan.Types.Resolve(parameter.Type) == SqlTypes.Any && parameter.Mode == ParameterMode.In
                ? new RoutineParameter(parameter.Name, parameter.Mode, SqlTypes.Any.Oid, Default: null)
                : BuildParameter(parameter with { Default = null }, parameters, isProcedural: true));
        }

        return new AggregateDefinitions(context, create.Items).Build(new Routine(Id: 0, context.SchemaOf(create.Name), create.Name.Name)
        {
            Parameters = parameters,
            Result = 0,
            Body = "aggregate_dummy",
        });
    }

    private SqlType Resolve(TypeReference written)
    {
        SqlType type = _plan.Types.Resolve(written);
        if (written.IsOfColumn)
        {
            string column = string.Join('.', new[] { written.Name.Catalog, written.Name.Schema, written.Name.Name }.OfType<string>());
            context.Notice($"type reference {column}%TYPE converted to {type.NameIn(context.Evaluation)}");
        }

        return type;
    }

    private RoutineParameter BuildParameter(ParameterDefinition written, List<RoutineParameter> before, bool isProcedural)
    {
        SqlType type = Authorization.CheckType(context.Evaluation, Resolve(written.Type));
        RoutineParameter parameter =
            new(written.Name, written.Mode, type.Oid, written.Default is null ? null : context.Write(written.Default, [], type));
        bool isPseudo = (type.IsPseudo && !PolymorphicTypes.Is(type)) || type == SqlTypes.Unknown;
        if (isProcedural && isPseudo && type != SqlTypes.Record)
            throw new SqlException(SqlState.FeatureNotSupported, $"PL/pgSQL functions cannot accept type {type}");
        string? fault = parameter switch
        {
            _ when written.Type.IsSetOf => "functions cannot accept set arguments",
            { IsInput: true } when isPseudo && !isProcedural => $"SQL functions cannot have arguments of type {type}",
            { IsInput: true } when before.Exists(static each => each.Mode == ParameterMode.Variadic) =>
                "VARIADIC parameter must be the last input parameter",
            { Mode: ParameterMode.Variadic } when PolymorphicTypes.ElementOf(type) == type => "VARIADIC parameter must be an array",
            { IsInput: false, Default: not null } => "only input parameters can have default values",
            { IsInput: true, Default: null } when before.Exists(static each => each.Default is not null) =>
                "input parameters after one with a default value must also have defaults",
            { Name: not "" } when before.Exists(IsSameName) => $"parameter name \"{parameter.Name}\" used more than once",
            _ => null,
        };
        if (written.Default is { } value && _plan.Expressions.Bind(value, new Scope(outer: null)) is var bound && !type.IsPseudo)
            _plan.Types.Assign(bound, type, TypeModifier.None, value.Position);
        return fault is null ? parameter : throw Invalid(fault);

        bool IsSameName(RoutineParameter other) =>
            other.Name == parameter.Name && ((other.IsInput && parameter.IsInput) || (other.IsOutput && parameter.IsOutput));
    }

    private SqlType BuildResult(CreateRoutine create, List<RoutineParameter> parameters, bool isProcedural)
    {
        if (create.Result is { Name: { Schema: null or "pg_catalog", Name: ("trigger" or "event_trigger") and string name } })
        {
            if (!isProcedural)
                throw Invalid($"SQL functions cannot return type {name}");
            if (parameters.Count > 0)
                throw Invalid($"{name.Replace('_', ' ')} functions cannot have declared arguments");
        }

        SqlType[] outputs = [.. parameters.Where(static each => each.IsOutput).Select(each => context.Catalog.Types.Get(each.Type))];
        SqlType? implied = outputs switch
        {
            [] => create.IsProcedure ? SqlTypes.Void : null,
            [var only] when !create.IsProcedure => only,
            _ => SqlTypes.Record,
        };
        SqlType result = create.Result is { } written ? Resolve(written) : implied
            ?? throw Invalid("function result type must be specified");
        Authorization.CheckType(context.Evaluation, result);
        if (implied is not null && result != implied)
            throw Invalid($"function result type must be {implied} because of OUT parameters");
        if (result == SqlTypes.Any || result == SqlTypes.Unknown)
        {
            throw isProcedural ? new SqlException(SqlState.FeatureNotSupported, $"PL/pgSQL functions cannot return type {result}")
                : Invalid($"SQL functions cannot return type {result}");
        }

        SqlType[] open = [.. parameters.Where(static each => each.IsInput).Select(each => context.Catalog.Types.Get(each.Type))
            .Where(PolymorphicTypes.Is)];
        return outputs.Append(result).Where(PolymorphicTypes.Is).All(type => open.Any(input => PolymorphicTypes.Determines(input, type)))
            ? result
            : throw Invalid("cannot determine result data type");
    }

    public async ValueTask AlterAsync(Routine routine, IReadOnlyList<OptionItem> options)
    {
        routine = routine.IsAggregate ? throw IsAggregate(routine.Name) : options.Aggregate(routine, Apply);
        CheckLibrary(routine);
        context.Change.Put(routine);
    }

    private Routine ApplySetting(Routine routine, OptionItem option)
    {
        if (option.Value is not { } written)
            return routine with { SearchPath = null, Settings = [] };
        (string name, ServerView server) = (SessionSettings.ProperName(written), context.Evaluation.Server!);
        SessionSettings.RequireMaySet(server.User, name);
        IReadOnlyList<string> values = option.Name == "set" ? option.Values
            : name == "search_path" ? context.Evaluation.RoutinePath ?? server.Settings.SearchPath : [server.Session.Settings.Get(name)];
        if (values.Count > 0 && name != "search_path" && !SessionSettings.IsIdentity(name))
            new SessionSettings().Set(name, values, isLocal: false);
        RoutineSetting setting = new(name, string.Join(", ", name == "search_path" ? values.Select(Identifiers.Quote) : values));
        RoutineSetting[] all = [.. routine.AllSettings.Append(setting).DistinctBy(static each => each.Name)
            .Where(each => each.Name != name || values.Count > 0).Select(each => each.Name == name ? setting : each)];
        return routine with
        {
            SearchPath = name != "search_path" ? routine.SearchPath : values.Count == 0 ? null : values,
            Settings = all is [{ Name: "search_path" }] ? [] : all,
        };
    }

    private Routine Apply(Routine routine, OptionItem option) => option.Name switch
    {
        "security" => routine with { IsSecurityDefiner = option.Value == "definer" },
        "set" or "set from current" => ApplySetting(routine, option),
        _ when routine.IsProcedure => throw Invalid("invalid attribute in procedure definition"),
        "volatility" => routine with { Volatility = Enum.Parse<Volatility>(option.Value!, ignoreCase: true) },
        "strict" => routine with { IsStrict = option.Value == "true" },
        "leakproof" when option.Value == "true" && !context.Evaluation.Server!.User.IsSuperuser =>
            throw AccessErrors.Denied("only superuser can define a leakproof function"),
        "leakproof" => routine with { IsLeakproof = option.Value == "true" },
        "parallel" when option.Value is "safe" or "restricted" or "unsafe" => routine with { Parallel = option.Value[0] },
        "cost" => routine with { Cost = ParsePositive(option) },
        "rows" when routine.ReturnsSet => routine with { Rows = ParsePositive(option) },
        "rows" => throw new SqlException(SqlState.InvalidParameterValue, "ROWS is not applicable when function does not return a set"),
        _ => throw new SqlException(SqlState.SyntaxError, $"syntax error at or near \"{option.Name}\"", option.Position),
    };

    private static double ParsePositive(OptionItem option) =>
        double.TryParse(option.Value, CultureInfo.InvariantCulture, out double value) && value > 0
        ? value
        : throw new SqlException(SqlState.InvalidParameterValue, $"{option.Name.ToUpperInvariant()} must be positive");

    /// <summary>Checks that CREATE OR REPLACE keeps the routine compatible with its existing callers.</summary>
    private void CheckReplacement(Routine old, Routine routine)
    {
        Authorization.CheckOwner(context.Evaluation, NamedObject.Of(old));
        if (old.KindName != routine.KindName)
            throw new SqlException(SqlState.WrongObjectType,
                "cannot change routine kind")
            { Detail = $"\"{old.Name}\" is a {old.KindName}." };
        if (old.Result != routine.Result || old.ReturnsSet != routine.ReturnsSet)
            throw Invalid("cannot change return type of existing function");
        if (old.Result == SqlTypes.Record.Oid && !OutputsOf(old).SequenceEqual(OutputsOf(routine)))
            throw Invalid("cannot change return type of existing function", "Row type defined by OUT parameters is different.");
        foreach ((RoutineParameter before, RoutineParameter after) in old.Parameters.Where(static each => each.IsInput)
            .Zip(routine.Parameters.Where(static each => each.IsInput)))
        {
            if (before.Name.Length > 0 && before.Name != after.Name)
                throw Invalid($"cannot change name of input parameter \"{before.Name}\"");
            if (before.Default is not null && after.Default is null)
                throw Invalid("cannot remove parameter defaults from existing function");
        }

        static IEnumerable<(string, uint)> OutputsOf(Routine each) =>
            each.Parameters.Where(static one => one.IsOutput).Select(static one => (one.Name, one.Type));
    }
}
