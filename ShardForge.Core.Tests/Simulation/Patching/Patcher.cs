using System.Reflection;
using Mono.Cecil;
using Mono.Cecil.Cil;
using Mono.Cecil.Rocks;
using FieldAttributes = Mono.Cecil.FieldAttributes;
using TypeAttributes = Mono.Cecil.TypeAttributes;

namespace ShardForge.Tests.Simulation;

/// <summary>Writes a copy of an assembly whose methods first call their hooks and probes.</summary>
internal sealed class Patcher
{
    /// <summary>A shorter method gets no probe, which leaves accessors cheap.</summary>
    private const int ProbedInstructionsMin = 24;

    private readonly ModuleDefinition _module;
    private readonly TypeDefinition _table;
    private readonly FieldDefinition _takeTurn, _pass;
    private readonly int? _firstSite;
    private readonly List<string> _probed = [];
    private FieldDefinition? _isOn;

    private Patcher(ModuleDefinition module)
    {
        _module = module;
        _table = new("", HookAttribute.Table, TypeAttributes.Abstract | TypeAttributes.Sealed, module.TypeSystem.Object);
        module.Types.Add(_table);
        _takeTurn = AddField(nameof(HookAttribute.TakeTurn), module.TypeSystem.IntPtr);
        _pass = AddField(nameof(Probes.Pass), module.TypeSystem.IntPtr);
        _firstSite = Probes.FirstSiteOf(module.Assembly.Name.Name);
    }

    /// <summary>Writes the copy, and for an assembly of the library the lists of its probes, knobs and branches.</summary>
    /// <exception cref="InvalidOperationException">The target of a hook is missing.</exception>
    public static void Patch(string source, string target, IEnumerable<string> folders, Variant variant)
    {
        using DefaultAssemblyResolver resolver = new();
        foreach (string folder in folders)
            resolver.AddSearchDirectory(folder);
        using ModuleDefinition module = ModuleDefinition.ReadModule(source, new() { InMemory = true, AssemblyResolver = resolver });
        string name = module.Assembly.Name.Name;
        Patcher patcher = new(module);
        if (name == HookAttribute.CoreLib)
            patcher.PrepareCoreLib();
        if (patcher._firstSite is not null)
            patcher.PatchLibrary(source, Path.GetDirectoryName(target)!, variant);
        if (variant.CountsWork && WorkPatch.Assemblies.Contains(name))
            File.WriteAllLines(WorkPatch.ListOf(Path.GetDirectoryName(target)!, name), WorkPatch.Apply(module, patcher._table));
        foreach ((MethodInfo method, HookAttribute hook) in HookAttribute.All.Where(each => each.Hook.Assembly == name))
            patcher.AddHook(method, hook);

        // Only IL is written, so the precompiled code is lost.
        if (module.Attributes.HasFlag(ModuleAttributes.ILLibrary))
        {
            module.Attributes = (module.Attributes & ~ModuleAttributes.ILLibrary) | ModuleAttributes.ILOnly;
            module.Architecture = TargetArchitecture.AMD64;
        }

        module.Write(target);
        if (patcher._firstSite is not null)
            File.WriteAllLines(Probes.ListOf(Path.GetDirectoryName(target)!, name), patcher._probed);
    }

    private static void SetBody(MethodDefinition method, params Instruction[] code)
    {
        method.Body = new(method);
        foreach (Instruction instruction in code.Append(Instruction.Create(OpCodes.Ret)))
            method.Body.Instructions.Add(instruction);
    }

    private static bool IsReference(TypeReference type) =>
        type is { IsValueType: false, IsPointer: false, IsByReference: false, IsPrimitive: false, MetadataType: not MetadataType.Void };

    private static TypeReference[] ArgumentsOf(MethodDefinition method) =>
        [.. method.HasThis ? [method.DeclaringType]
            : Array.Empty<TypeReference>(), .. method.Parameters.Select(static p => p.ParameterType)];

    private static bool Fits(MethodDefinition target, MethodInfo hook, bool observes)
    {
        return target.HasBody && (observes || Same(target.ReturnType, hook.ReturnType))
            && ArgumentsOf(target) is var arguments && arguments.Length == hook.GetParameters().Length
            && arguments.Zip(hook.GetParameters()).All(static pair => Same(pair.First, pair.Second.ParameterType));

        static bool Same(TypeReference type, Type other) => type.Name == other.Name || (other == typeof(object) && IsReference(type));
    }

    // Of an async method, only the state machine gets a probe, which it passes at its start and after each wait.
    private static string? ProbeNameOf(MethodDefinition method)
    {
        TypeDefinition type = method.DeclaringType;
        if (!method.HasBody || method.Body.Instructions.Count < ProbedInstructionsMin || method.IsSpecialName)
            return null;

        // The generated metadata of JSON is built by the first seed of a process, under a lock that all nodes share.
        if (type.BaseType?.Name == "JsonSerializerContext")
            return null;
        if (method.Name == "MoveNext" && type.Name.Contains(">d__", StringComparison.Ordinal) && type.Name[1] != '<')
            return $"{type.DeclaringType.FullName}.{type.Name[1..type.Name.IndexOf('>', StringComparison.Ordinal)]}";
        bool isGenerated = method.FullName.Contains("/<", StringComparison.Ordinal) || method.Name[0] == '<'
            || method.CustomAttributes.Any(static it =>
                it.AttributeType.Name is "CompilerGeneratedAttribute" or "AsyncStateMachineAttribute");
        return isGenerated ? null : $"{type.FullName}.{method.Name}";
    }

    private void PrepareCoreLib()
    {
        _isOn = AddField("IsOn", _module.TypeSystem.Boolean);
        _isOn.CustomAttributes.Add(new(Find("System.ThreadStaticAttribute", ".ctor")));

        // These run before Main or on the runtime's own threads, so they get constant bodies.
        SetBody(Find("System.Marvin", "GenerateSeed"), Instruction.Create(OpCodes.Ldc_I8, 0x5EED5EED5EEDL));
        SetBody(Find("System.HashCode", "GenerateGlobalSeed"), Instruction.Create(OpCodes.Ldc_I4, 0x5EED));

        // No finalizer runs, because the collector would choose its time. The objects still leave the queue, which would keep them alive.
        MethodDefinition finalizers = Find("System.GC", "RunFinalizers");
        Instruction finalize = finalizers.Body.Instructions.Single(static each => each.OpCode == OpCodes.Calli);
        (finalize.OpCode, finalize.Operand) = (OpCodes.Pop, null);
        Edges.InsertAfter(finalizers, finalize, [Instruction.Create(OpCodes.Pop)]);

        MethodDefinition Find(string type, string name) => _module.GetType(type)?.Methods.FirstOrDefault(method => method.Name == name)
            ?? throw new InvalidOperationException($"This runtime has no {type}.{name}.");
    }

    // The probes come before any other change, because they depend on the length of a method, and must be the same in each variant.
    private void PatchLibrary(string source, string folder, Variant variant)
    {
        string name = _module.Assembly.Name.Name;
        bool isMeasured = variant.NotesBranches || variant.Mutants.Length > 0;
        List<Statement> statements =
            SourceMap.Read(_module, source, file => LimitPatch.Concerns(file) || (isMeasured && Scope.Contains(file)));
        Statement[] measured = [.. statements.GroupBy(static each => each.File, StringComparer.Ordinal)
            .Where(file => isMeasured && Scope.Contains(file.Key)).SelectMany(static file => file)];
        Mutation[] mutations =
            variant.Mutants.Length == 0 ? [] : [.. Mutation.FindAll(measured).Where(each => variant.Mutants.Contains(each.Name))];
        if (!variant.CountsWork)
            AddProbes();

        FieldDefinition taken = AddField(Branches.Field, _module.TypeSystem.IntPtr);
        File.WriteAllLines(Branches.ListOf(folder, name), BranchPatch.Apply(variant.NotesBranches ? measured : [], taken));
        File.WriteAllLines(LimitKnobs.ListOf(folder, name), LimitPatch.Apply(_module, statements,
            knob => _table.Fields.FirstOrDefault(each => each.Name == knob) ?? AddField(knob, _module.TypeSystem.Int64)));

        foreach (FieldDefinition period in _module.GetTypes().SelectMany(static type => type.Fields)
            .Where(static each => each.IsStatic && PeriodKnobs.Names.Contains($"{each.DeclaringType.Name}.{each.Name}")))
        {
            period.IsInitOnly = false;
        }

        FieldDefinition mutates = AddField(nameof(Probes.Mutates), _module.TypeSystem.IntPtr);
        CallSite signature = new(_module.TypeSystem.Boolean)
        {
            Parameters = { new(_module.TypeSystem.Boolean), new(_module.TypeSystem.Int32) },
        };
        foreach (Mutation mutation in mutations)
        {
            mutation.Apply(
            [
                Instruction.Create(OpCodes.Ldc_I4, _firstSite!.Value + _probed.Count), Instruction.Create(OpCodes.Ldsfld, mutates),
                Instruction.Create(OpCodes.Calli, signature),
            ]);
            _probed.Add(Probes.BugPrefix + mutation.Name);
        }

        // The JIT compiler inlines only short methods.
        foreach (MethodDefinition method in statements.Select(static each => each.Method).Distinct())
            method.Body.OptimizeMacros();
    }

    private void AddProbes()
    {
        foreach (MethodDefinition method in _module.GetTypes().SelectMany(static type => type.Methods))
        {
            if (method is { IsConstructor: true, IsStatic: true })
                MarkInitializer(method);
            else if (method.IsGetter && KnownBugs.SwitchOf(method.DeclaringType.FullName, method.Name["get_".Length..]) is { } bug)
                AddProbe(method, Probes.BugPrefix + bug);
            else if (Probes.Covers(method.DeclaringType.FullName) && ProbeNameOf(method) is { } name)
                AddProbe(method, name["ShardForge.".Length..]);
        }
    }

    private void AddProbe(MethodDefinition method, string name)
    {
        InsertProbe(method, 0, _firstSite!.Value + _probed.Count);
        _probed.Add(name);
    }

    private void MarkInitializer(MethodDefinition method)
    {
        method.Body.SimplifyMacros();
        foreach (Instruction end in method.Body.Instructions.Where(static each => each.OpCode == OpCodes.Ret).ToArray())
        {
            // Branches lead to this instruction, so it must stay in front of the probe.
            end.OpCode = OpCodes.Nop;
            method.Body.GetILProcessor().InsertAfter(end, Instruction.Create(OpCodes.Ret));
            InsertProbe(method, method.Body.Instructions.IndexOf(end) + 1, Probes.InitializerEnds);
        }

        InsertProbe(method, 0, Probes.InitializerBegins);
    }

    private void InsertProbe(MethodDefinition method, int at, int site) => Insert(
        method, at, _pass, [Instruction.Create(OpCodes.Ldc_I4, site)],
        new(_module.TypeSystem.Void) { Parameters = { new(_module.TypeSystem.Int32) } }, HookKind.Observes);

    private void AddHook(MethodInfo method, HookAttribute hook)
    {
        bool observes = hook.Kind == HookKind.Observes;
        MethodDefinition[] found =
            [.. _module.GetType(hook.TypeName)?.Methods.Where(each => each.Name == hook.Method && Fits(each, method, observes)) ?? []];
        if (found.Length > 1)
            found = Array.FindAll(found, static each => each.HasThis);

        // A bug whose target is gone fails only the runs that ask for it.
        if (found.Length == 0 && method.DeclaringType == typeof(KnownBugs))
            return;
        if (found is not [MethodDefinition target])
            throw new InvalidOperationException($"The hook {method.Name} fits {found.Length} methods {hook.TypeName}.{hook.Method}.");
        CallSite signature = new(observes ? _module.TypeSystem.Void : target.ReturnType);
        foreach (TypeReference type in ArgumentsOf(target))
            signature.Parameters.Add(new(IsReference(type) ? _module.TypeSystem.Object : type));
        List<Instruction> arguments = target.HasThis ? [Instruction.Create(OpCodes.Ldarg_0)] : [];
        arguments.AddRange(target.Parameters.Select(static parameter => Instruction.Create(OpCodes.Ldarg, parameter)));
        Insert(target, 0, AddField(method.Name, _module.TypeSystem.IntPtr), arguments, signature, hook.Kind);
        if (method.DeclaringType == typeof(KnownBugs) && _firstSite is not null)
            AddProbe(target, Probes.BugPrefix + method.Name);
    }

    private FieldDefinition AddField(string name, TypeReference type)
    {
        _table.Fields.Add(new(name, FieldAttributes.Public | FieldAttributes.Static, type));
        return _table.Fields[^1];
    }

    // The inserted code is: if (IsOn && pointer != null [&& TakeTurn()]) [return] pointer(arguments);
    private void Insert(
        MethodDefinition target, int at, FieldDefinition pointer, List<Instruction> arguments, CallSite signature, HookKind kind)
    {
        ILProcessor il = target.Body.GetILProcessor();
        Instruction original = target.Body.Instructions[at];
        List<Instruction> code = _isOn is null ? [] : [il.Create(OpCodes.Ldsfld, _isOn), il.Create(OpCodes.Brfalse, original)];
        code.AddRange([il.Create(OpCodes.Ldsfld, pointer), il.Create(OpCodes.Brfalse, original)]);
        if (kind == HookKind.Wraps)
        {
            code.AddRange(il.Create(OpCodes.Ldsfld, _takeTurn), il.Create(OpCodes.Calli, new CallSite(_module.TypeSystem.Boolean)),
                il.Create(OpCodes.Brfalse, original));
        }

        code.AddRange([.. arguments, il.Create(OpCodes.Ldsfld, pointer), il.Create(OpCodes.Calli, signature)]);
        if (kind != HookKind.Observes)
            code.Add(il.Create(OpCodes.Ret));
        foreach (Instruction instruction in code)
            il.InsertBefore(original, instruction);
    }
}
