using ShardForge.Common;
using ShardForge.Hosting;
using ShardForge.Storage;

namespace ShardForge.RocksDb;

/// <summary>Opens <see cref="RocksDbEngine"/>s. <see cref="AddOnEngines"/> finds this class by its name.</summary>
internal sealed class RocksDbEngineFactory : IAddOnEngineFactory, IConfigurableEngine
{
    private static readonly Dictionary<string, SettingsReader.Setter<RocksDbOptions>> s_settings = new(StringComparer.OrdinalIgnoreCase)
    {
        [IConfigurableEngine.NameKey] = static (options, _) => options,
        [nameof(RocksDbOptions.MemtableBytes)] = static (options, value) => options with { MemtableBytes = value.Bytes<long>() },
        [nameof(RocksDbOptions.BlockBytes)] = static (options, value) => options with { BlockBytes = value.Bytes<int>() },
        [nameof(RocksDbOptions.BloomBitsPerKey)] = static (options, value) => options with { BloomBitsPerKey = value.Count() },
        [nameof(RocksDbOptions.Compression)] = static (options, value) => options with { Compression = value.Choice<RocksDbCompression>() },
    };

    private readonly RocksDbOptions _options;
    private readonly bool _isCopyOnWrite;

    public RocksDbEngineFactory() : this(new RocksDbOptions(), isCopyOnWrite: false) { }

    public RocksDbEngineFactory(RocksDbOptions options, bool isCopyOnWrite)
    {
        options.Validate();
        _options = options;
        _isCopyOnWrite = isCopyOnWrite;
    }

    public string Name => AddOnEngines.RocksDbName;

    public IStorageEngineFactory CopyOnWrite => new RocksDbEngineFactory(_options, isCopyOnWrite: true);

    public IStorageEngineFactory With(SettingsReader.Setting section) =>
        new RocksDbEngineFactory(section.Read(s_settings, _options), _isCopyOnWrite);

    public void Load() => RocksDbLibrary.Load();

    public void CheckFormat(IFileSystem files, string directory) => EngineMarker.Check(files, directory, Name, RocksDbFolder.Version);

    public StorageVerification Verify(IFileSystem files, string directory, CancellationToken cancellationToken)
    {
        Load();
        return RocksDbCheck.Verify(files, directory, cancellationToken);
    }

    public ValueTask<IStorageEngine> OpenAsync(string? directory, CancellationToken cancellationToken = default) => OpenAsync(
        new StorageEngineContext { Directory = directory, Name = directory is null ? Name : Path.GetFileName(directory) },
        cancellationToken);

    public ValueTask<IStorageEngine> OpenAsync(StorageEngineContext context, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(context);
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled<IStorageEngine>(cancellationToken);
        Load();
        return new(RocksDbEngine.Open(context, _options, _isCopyOnWrite));
    }
}
