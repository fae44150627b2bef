using System.Numerics;
using System.Security.Cryptography.X509Certificates;
using Microsoft.Extensions.Configuration;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Sql;
using ShardForge.Storage;

namespace ShardForge.Hosting;

/// <summary>Reads a configuration section into a <see cref="ShardForgeConfig"/>. An unknown key or an invalid value is an error.</summary>
/// <remarks>
/// The reader uses no reflection, so it works with Native AOT. A test checks its tables against the properties of the records.
/// </remarks>
internal static class SettingsReader
{
    internal delegate T Setter<T>(T settings, Setting value);

    internal static readonly Dictionary<string, Setter<Limits>> Limits = new(StringComparer.OrdinalIgnoreCase)
    {
        [nameof(ShardForge.Limits.KeyBytesMax)] = static (limits, value) => limits with { KeyBytesMax = value.Bytes<int>() },
        [nameof(ShardForge.Limits.ValueBytesMax)] = static (limits, value) => limits with { ValueBytesMax = value.Bytes<int>() },
        [nameof(ShardForge.Limits.TransactionBytesMax)] = static (limits, value) =>
            limits with { TransactionBytesMax = value.Bytes<int>() },
        [nameof(ShardForge.Limits.ScanPageBytesMax)] = static (limits, value) => limits with { ScanPageBytesMax = value.Bytes<int>() },
        [nameof(ShardForge.Limits.FeedBufferBytesMax)] = static (limits, value) => limits with { FeedBufferBytesMax = value.Bytes<int>() },
        [nameof(ShardForge.Limits.ProposalBytesMax)] = static (limits, value) => limits with { ProposalBytesMax = value.Bytes<long>() },
        [nameof(ShardForge.Limits.ShardLocksMax)] = static (limits, value) => limits with { ShardLocksMax = value.Count() },
        [nameof(ShardForge.Limits.TransactionLocksMax)] = static (limits, value) =>
            limits with { TransactionLocksMax = value.Count() },
        [nameof(ShardForge.Limits.PeerRequestsMax)] = static (limits, value) => limits with { PeerRequestsMax = value.Count() },
        [nameof(ShardForge.Limits.PeerQueueBytesMax)] = static (limits, value) => limits with { PeerQueueBytesMax = value.Bytes<long>() },
        [nameof(ShardForge.Limits.StatementBytesMax)] = static (limits, value) => limits with { StatementBytesMax = value.Bytes<long>() },
        [nameof(ShardForge.Limits.AllStatementsBytesMax)] =
            static (limits, value) => limits with { AllStatementsBytesMax = value.Bytes<long>() },
    };

    internal static readonly Dictionary<string, Setter<StorageResourceOptions>> Resources = new(StringComparer.OrdinalIgnoreCase)
    {
        [nameof(StorageResourceOptions.BlockCacheBytes)] = static (resources, value) =>
            resources with { BlockCacheBytes = value.Bytes<long>() },
        [nameof(StorageResourceOptions.WriteBufferBytes)] = static (resources, value) =>
            resources with { WriteBufferBytes = value.Bytes<long>() },
        [nameof(StorageResourceOptions.BackgroundJobs)] = static (resources, value) =>
            resources with { BackgroundJobs = value.Count() },
        [nameof(StorageResourceOptions.CompactionBytesPerSecond)] = static (resources, value) =>
            resources with { CompactionBytesPerSecond = value.Bytes<long>() },
        [nameof(StorageResourceOptions.DirectReads)] = static (resources, value) => resources with { DirectReads = value.Flag() },
    };

    internal static readonly Dictionary<string, Setter<PeerTlsOptions>> Tls = new(StringComparer.OrdinalIgnoreCase)
    {
        [nameof(PeerTlsOptions.CertificateFile)] = static (tls, value) => tls with { CertificateFile = value.Text() },
        [nameof(PeerTlsOptions.KeyFile)] = static (tls, value) => tls with { KeyFile = value.IsNull ? null : value.Text() },
        [nameof(PeerTlsOptions.TrustedRootsFile)] = static (tls, value) =>
            tls with { TrustedRootsFile = value.IsNull ? null : value.Text() },
        [nameof(PeerTlsOptions.PinnedThumbprints)] = static (tls, value) => tls with { PinnedThumbprints = Thumbprints(value) },
        [nameof(PeerTlsOptions.AdminCertificates)] = static (tls, value) => tls with { AdminCertificates = Thumbprints(value) },
        [nameof(PeerTlsOptions.Revocation)] = static (tls, value) => tls with { Revocation = value.Choice<X509RevocationMode>() },
        [nameof(PeerTlsOptions.Certificate)] = static (_, value) => throw value.OnlyInCode(nameof(PeerTlsOptions.CertificateFile)),
        [nameof(PeerTlsOptions.TrustedRoots)] = static (_, value) => throw value.OnlyInCode(nameof(PeerTlsOptions.TrustedRootsFile)),
    };

    internal static readonly Dictionary<string, Setter<PostgresListenerOptions>> Postgres = new(StringComparer.OrdinalIgnoreCase)
    {
        [nameof(PostgresListenerOptions.EndPoint)] = static (options, value) =>
            options with { EndPoint = value.Parse(AddressSetting.ParseIP) },
        [nameof(PostgresListenerOptions.UnixSocketDirectory)] = static (options, value) =>
            options with { UnixSocketDirectory = value.IsNull ? null : value.Text() },
        [nameof(PostgresListenerOptions.AdministratorPassword)] = static (options, value) =>
            options with { AdministratorPassword = value.Secret() },
        [nameof(PostgresListenerOptions.TrustLocal)] = static (options, value) => options with { TrustLocal = value.Flag() },
        [nameof(PostgresListenerOptions.ConnectionsMax)] = static (options, value) =>
            options with { ConnectionsMax = value.Count() },
        [nameof(PostgresListenerOptions.LoginTimeout)] = static (options, value) => options with { LoginTimeout = value.Time() },
        [nameof(PostgresListenerOptions.StopTimeout)] = static (options, value) => options with { StopTimeout = value.Time() },
        [nameof(PostgresListenerOptions.SuperuserReservedConnections)] = static (options, value) =>
            options with { SuperuserReservedConnections = value.Count() },
        [nameof(PostgresListenerOptions.ReportFollowersAsStandby)] = static (options, value) =>
            options with { ReportFollowersAsStandby = value.Flag() },
        [nameof(PostgresListenerOptions.RequireTls)] = static (options, value) =>
            options with { RequireTls = value.IsNull ? null : value.Flag() },
        [nameof(PostgresListenerOptions.CertificateFile)] = static (options, value) =>
            options with { CertificateFile = value.IsNull ? null : value.Text() },
        [nameof(PostgresListenerOptions.KeyFile)] = static (options, value) =>
            options with { KeyFile = value.IsNull ? null : value.Text() },
        [nameof(PostgresListenerOptions.ServerCertificate)] = static (_, value) =>
            throw value.OnlyInCode(nameof(PostgresListenerOptions.CertificateFile)),
        [nameof(PostgresListenerOptions.ServerCertificateChain)] = static (_, value) =>
            throw value.OnlyInCode(nameof(PostgresListenerOptions.CertificateFile)),
    };

    internal static readonly Dictionary<string, Setter<BackupStoreOptions>> BackupStore = new(StringComparer.OrdinalIgnoreCase)
    {
        [nameof(BackupStoreOptions.Folder)] = static (store, value) => store with { Folder = value.IsNull ? null : value.Text() },
        [nameof(BackupStoreOptions.Address)] = static (store, value) => store with { Address = value.IsNull ? null : value.Text() },
        [nameof(BackupStoreOptions.Passphrase)] = static (store, value) => store with { Passphrase = value.Secret() },
        [nameof(BackupStoreOptions.Unencrypted)] = static (store, value) => store with { Unencrypted = value.Flag() },
        [nameof(BackupStoreOptions.Store)] = static (_, value) => throw value.OnlyInCode(),
        [nameof(BackupStoreOptions.Encryption)] = static (_, value) => throw value.OnlyInCode(),
    };

    internal static readonly Dictionary<string, Setter<ColdStorageOptions>> ColdStorage = new(StringComparer.OrdinalIgnoreCase)
    {
        [nameof(ColdStorageOptions.Folder)] = static (cold, value) => cold with { Folder = value.IsNull ? null : value.Text() },
        [nameof(ColdStorageOptions.Address)] = static (cold, value) => cold with { Address = value.IsNull ? null : value.Text() },
        [nameof(ColdStorageOptions.After)] = static (cold, value) => cold with { After = value.Time() },
        [nameof(ColdStorageOptions.CacheBytes)] = static (cold, value) => cold with { CacheBytes = value.Bytes<long>() },
        [nameof(ColdStorageOptions.BringBack)] = static (cold, value) => cold with { BringBack = value.Flag() },
        [nameof(ColdStorageOptions.Store)] = static (_, value) => throw value.OnlyInCode(nameof(ColdStorageOptions.Address)),
    };

    internal static readonly Dictionary<string, Setter<EncryptionOptions>> Encryption = new(StringComparer.OrdinalIgnoreCase)
    {
        [nameof(EncryptionOptions.Passphrase)] = static (keys, value) => keys with { Passphrase = value.Secret() },
        [nameof(EncryptionOptions.EarlierPassphrases)] = static (keys, value) => keys with { EarlierPassphrases = value.Secrets() },
        [nameof(EncryptionOptions.KeyWrapper)] = static (_, value) => throw value.OnlyInCode(),
        [nameof(EncryptionOptions.EarlierKeyWrappers)] = static (_, value) => throw value.OnlyInCode(),
    };

    // This table is declared last, because it refers to the others.
    internal static readonly Dictionary<string, Setter<ShardForgeConfig>> Node = new(StringComparer.OrdinalIgnoreCase)
    {
        [nameof(ShardForgeConfig.Enabled)] = static (config, value) => config with { Enabled = value.Flag() },
        [nameof(ShardForgeConfig.ClusterName)] = static (config, value) => config with { ClusterName = value.Text() },
        [nameof(ShardForgeConfig.NodeId)] = static (config, value) => config with { NodeId = value.Text() },
        [nameof(ShardForgeConfig.DataDirectory)] = static (config, value) =>
            config with { DataDirectory = value.IsNull ? null : value.Text() },
        [nameof(ShardForgeConfig.Durable)] = static (config, value) => config with { Durable = value.Flag() },
        [nameof(ShardForgeConfig.LogDirectory)] = static (config, value) =>
            config with { LogDirectory = value.IsNull ? null : value.Text() },
        [nameof(ShardForgeConfig.ShardDirectories)] = static (config, value) => config with
        {
            ShardDirectories = value.Checked(SettingLists.WarnAboutPaths).List(static text => text, SettingLists.SplitPaths),
        },
        [nameof(ShardForgeConfig.ScrubBytesPerSecond)] = static (config, value) =>
            config with { ScrubBytesPerSecond = value.IsNone ? null : value.Bytes<long>() },
        [nameof(ShardForgeConfig.DataDirectoryMode)] = static (config, value) =>
            config with { DataDirectoryMode = value.IsNull ? null : value.Parse(FilePermissions.Parse) },
        [nameof(ShardForgeConfig.ClusterSecret)] = static (config, value) =>
            config with { ClusterSecret = value.Secret() },
        [nameof(ShardForgeConfig.AdditionalClusterSecrets)] = static (config, value) =>
            config with { AdditionalClusterSecrets = value.Secrets() },
        [nameof(ShardForgeConfig.AllowPeersWithoutTls)] = static (config, value) => config with { AllowPeersWithoutTls = value.Flag() },
        [nameof(ShardForgeConfig.AllowPeersWithoutSecret)] = static (config, value) =>
            config with { AllowPeersWithoutSecret = value.Flag() },
        [nameof(ShardForgeConfig.ListenEndPoint)] = static (config, value) =>
            config with { ListenEndPoint = value.IsNull ? null : value.Parse(AddressSetting.ParseIP) },
        [nameof(ShardForgeConfig.Labels)] = static (config, value) => config with
        {
            Labels = value.Pairs(static text => text, SettingLists.SplitLabels),
        },
        [nameof(ShardForgeConfig.Members)] = static (config, value) =>
            config with { Members = value.Checked(SettingLists.WarnAboutBlanks).Pairs(AddressSetting.Parse, SettingLists.SplitAddresses) },
        [nameof(ShardForgeConfig.StorageNodes)] = static (config, value) =>
            config with { StorageNodes = value.IsNull ? null : string.Join(',', value.List(static text => text, static text => [text])) },
        [nameof(ShardForgeConfig.Join)] = static (config, value) =>
            config with { Join = value.List(AddressSetting.Parse, AddressSetting.ParseList) },
        [nameof(ShardForgeConfig.AdvertisedEndPoint)] = static (config, value) =>
            config with { AdvertisedEndPoint = value.IsNull ? null : value.Parse(AddressSetting.Parse) },
        [nameof(ShardForgeConfig.PeerTls)] = static (config, value) =>
            config with { PeerTls = value.IsNull ? null : value.Read(Tls, new PeerTlsOptions()) },
        [nameof(ShardForgeConfig.Enlist)] = static (config, value) => config with { Enlist = value.IsNull ? null : value.Flag() },
        [nameof(ShardForgeConfig.LocalAdministration)] = static (config, value) => config with { LocalAdministration = value.Flag() },
        [nameof(ShardForgeConfig.ShareDirectory)] = static (config, value) => config with { ShareDirectory = value.Flag() },
        [nameof(ShardForgeConfig.SocketDirectory)] = static (config, value) =>
            config with { SocketDirectory = value.IsNull ? null : value.Text() },
        [nameof(ShardForgeConfig.Postgres)] = static (config, value) =>
            config with { Postgres = value.IsNull ? null : value.Read(Postgres, new PostgresListenerOptions()) },
        [nameof(ShardForgeConfig.ShardCount)] = static (config, value) => config with { ShardCount = value.Count() },
        [nameof(ShardForgeConfig.MaxShardBytes)] = static (config, value) =>
            config with { MaxShardBytes = value.IsNone ? null : value.Bytes<long>() },
        [nameof(ShardForgeConfig.MoveBytesPerSecond)] = static (config, value) =>
            config with { MoveBytesPerSecond = value.IsNone ? null : value.Bytes<long>() },
        [nameof(ShardForgeConfig.MemoryBytes)] = static (config, value) =>
            config with { MemoryBytes = value.IsNone ? null : value.Bytes<long>() },
        [nameof(ShardForgeConfig.ReplicationFactor)] = static (config, value) =>
            config with { ReplicationFactor = value.IsNone ? null : value.Count() },
        [nameof(ShardForgeConfig.PartitionRule)] = static (config, value) =>
            config with { PartitionRule = value.Parse(PartitionRule.Parse) },
        [nameof(ShardForgeConfig.HistoryWindow)] = static (config, value) => config with { HistoryWindow = value.Time() },
        [nameof(ShardForgeConfig.OperationTimeout)] = static (config, value) => config with { OperationTimeout = value.Time() },
        [nameof(ShardForgeConfig.StopTimeout)] = static (config, value) => config with { StopTimeout = value.Time() },
        [nameof(ShardForgeConfig.StorageEngine)] = static (config, value) => config with { StorageEngine = Engine(value) },
        [nameof(ShardForgeConfig.ColdStorage)] = static (config, value) =>
            config with { ColdStorage = value.IsNull ? null : value.Read(ColdStorage, new ColdStorageOptions()) },
        [nameof(ShardForgeConfig.Encryption)] = static (config, value) => config with
        {
            Encryption = value.IsNull ? null : value.Section("Passphrase").Read(Encryption, new EncryptionOptions()),
        },
        [nameof(ShardForgeConfig.BackupStores)] = static (config, value) => config with
        {
            BackupStores = value.Children().ToDictionary(
                static store => store.Key, static store => store.Read(BackupStore, new BackupStoreOptions()), StringComparer.Ordinal),
        },
        [nameof(ShardForgeConfig.LoggerFactory)] = static (_, value) => throw value.OnlyInCode(),
        [nameof(ShardForgeConfig.TimeProvider)] = static (_, value) => throw value.OnlyInCode(),
        [nameof(ShardForgeConfig.Limits)] = static (config, value) => config with { Limits = value.Read(Limits, config.Limits) },
        [nameof(ShardForgeConfig.StorageResources)] = static (config, value) =>
            config with { StorageResources = value.Read(Resources, config.StorageResources) },
    };

    private static IStorageEngineFactory Engine(Setting value)
    {
        if (!value.IsSection)
            return value.Parse(StorageEngines.Parse);
        IStorageEngineFactory engine = value.Child(IConfigurableEngine.NameKey).Parse(StorageEngines.Parse);
        return engine is IConfigurableEngine configurable ? configurable.With(value)
            : value.Read(new(StringComparer.OrdinalIgnoreCase) { [IConfigurableEngine.NameKey] = static (same, _) => same }, engine);
    }

    private static Func<string[]> Thumbprints(Setting value)
    {
        string[] thumbprints = value.List(static text => text, SettingLists.SplitThumbprints);
        value.Warn(SettingLists.WarnAboutThumbprints(thumbprints));
        return () => thumbprints;
    }

    /// <param name="section">The settings.</param>
    /// <param name="sources">The sources of the configuration in their order, or none if they are not known.</param>
    /// <exception cref="ConfigurationException">A setting is invalid; the message gives its path and its text.</exception>
    public static ShardForgeConfig Read(IConfigurationSection section, IConfigurationProvider[] sources)
    {
        if (!section.Exists())
        {
            throw new ConfigurationException(section.Path,
                $"The configuration has no section '{section.Path}'. Add it, with DataDirectory at least. Nothing was opened or changed.");
        }

        List<(string Setting, string Warning)> warnings = [];
        return new Setting(section, warnings, sources).Read(Node, new ShardForgeConfig()) with { Warnings = warnings };
    }

    /// <summary>A configuration value, with its path for error messages.</summary>
    internal readonly struct Setting(
        IConfigurationSection section, List<(string Setting, string Warning)> warnings, IConfigurationProvider[] sources)
    {
        public string Key => section.Key;

        /// <summary>
        /// Whether the value is null. An empty string is not: it usually comes from an unset environment variable, and must not silently
        /// give a node without a directory or peers.
        /// </summary>
        public bool IsNull => section.Value is null && !section.GetChildren().Any();

        /// <summary>Whether the value is null or <c>none</c>, for a number that is optional.</summary>
        public bool IsNone => IsNull || SettingText.IsNone(section.Value);

        public bool IsSection => string.IsNullOrEmpty(section.Value) && section.GetChildren().Any();

        public Setting Child(string key) => new(section.GetSection(key), warnings, sources);

        public string Text() => Value() ?? "";

        public int Count() => Parse(SettingText.ParseCount);

        public T Bytes<T>() where T : struct, IBinaryInteger<T>, IMinMaxValue<T>
        {
            Warn(SettingText.WarnAboutSize(Text()));
            return Parse(SettingText.ParseBytes<T>);
        }

        public T Choice<T>() where T : struct, Enum =>
            Parse(static text => Enum.TryParse(text, ignoreCase: true, out T choice) && Enum.IsDefined(choice) ? choice
            : throw new FormatException($"'{text}' is not one of {string.Join(", ", Enum.GetNames<T>())}."));

        public bool Flag() => Parse(SettingText.ParseSwitch);

        public TimeSpan Time()
        {
            Warn(SettingText.WarnAboutTime(Text()));
            return Parse(SettingText.ParseTime);
        }

        public T Parse<T>(Func<string, T> parse)
        {
            string text = Value() ?? throw Refused("is null.");
            try
            {
                return parse(text);
            }
            catch (FormatException error)
            {
                throw Refused($"cannot be used: {error.Message}", error);
            }
        }

        public void Warn(string? warning)
        {
            if (warning is not null)
                warnings.Add((section.Path, warning));
        }

        /// <summary>Notes the warning that a list gets if it is given as one string.</summary>
        public Setting Checked(Func<string, string?> warn)
        {
            if (!string.IsNullOrWhiteSpace(section.Value) && Items().Length == 0)
                Warn(warn(section.Value));
            return this;
        }

        /// <summary>Reads a list from an array, or from one string such as an environment variable.</summary>
        public T[] List<T>(Func<string, T> parse, Func<string, T[]> parseAll)
        {
            if (Entries() is { Length: > 0 } items)
                return Array.ConvertAll(items, item => item.Parse(parse));
            return IsNull ? [] : !string.IsNullOrWhiteSpace(section.Value) && Parse(parseAll) is [_, ..] all ? all : throw Refused(
                "is empty. Omit the setting if the list has no entries.");
        }

        /// <summary>Reads a secret, or null for none. An empty one is refused.</summary>
        public string? Secret() => Value() is "" ? throw EmptySecret() : section.Value;

        /// <summary>Reads an array of secrets, or a single one.</summary>
        public string[] Secrets()
        {
            if (Entries() is { Length: > 0 } items)
                return Array.ConvertAll(items, static item => item.Secret() ?? throw item.EmptySecret());

            // JSON's empty array arrives as an empty string too.
            bool mayBeArray = FindSource()?.GetType().Name.Contains("Json", StringComparison.Ordinal) != false;
            return section.Value is "" && mayBeArray ? [] : Secret() is { } only ? [only] : [];
        }

        /// <summary>Refuses a value in place of a section without repeating it, since it may be the secret that belongs below.</summary>
        public Setting Section(string child) =>
            IsSection ? this : throw Refused($"must be a section. Did you mean {section.Path}:{child}?");

        /// <summary>Reads names with values from a section, or from one string such as <c>zone=a; disk=ssd</c>.</summary>
        public Dictionary<string, T> Pairs<T>(Func<string, T> parse, Func<string, string[]> split)
        {
            if (Items().Length > 0 && (!string.IsNullOrEmpty(section.Value) || FindSource()?.GetChildKeys([], section.Path).Any() == false))
                throw InTwoForms();
            if (string.IsNullOrWhiteSpace(section.Value))
                return Children().ToDictionary(static child => child.Key, child => child.Parse(parse), StringComparer.Ordinal);
            return Parse(text =>
            {
                Dictionary<string, T> pairs = new(StringComparer.Ordinal);
                foreach (string pair in split(text))
                {
                    if (pair.Split('=', 2, StringSplitOptions.TrimEntries) is not [{ Length: > 0 } name, var value]
                        || !pairs.TryAdd(name, parse(value)))
                        throw new FormatException($"'{pair}' does not have the form name=value, with each name once.");
                }

                return pairs.Count > 0 ? pairs : throw new FormatException("It has no entries. Omit the setting if there are none.");
            });
        }

        // WebApplicationFactory passes settings as arguments, which gives each section above them an empty value.
        public IEnumerable<Setting> Children() =>
            IsNull || IsSection ? Items() : throw Refused($"is '{section.Value}', but must be a section.");

        /// <summary>Applies each child key to the settings, using its setter in the table.</summary>
        public T Read<T>(Dictionary<string, Setter<T>> table, T settings)
        {
            foreach (Setting child in Children())
                settings = table.TryGetValue(child.Key, out Setter<T>? set) ? set(settings, child) : throw child.Unknown(table.Keys);
            return settings;
        }

        public ConfigurationException OnlyInCode(string? instead = null) =>
            Refused(
                instead is null ? "can only be set in code: AddShardForge(provider => …)."
                : $"is a function, and can only be set in code; in a file, set {instead}.");

        private ConfigurationException Unknown(IReadOnlyCollection<string> known)
        {
            string key = Key, nearest = known.MinBy(name => Spelling.Distance(name, key))!;
            return Refused(
                Spelling.Distance(nearest, key) <= Math.Max(2, key.Length / 3) ? $"is not a setting. Did you mean {nearest}?"
                : $"is not a setting. The settings are {string.Join(", ", known)}.");
        }

        private Setting[] Items()
        {
            Setting parent = this;
            return [.. section.GetChildren().Select(child => parent.Child(child.Key))];
        }

        /// <summary>Returns the entries of an array. The configuration would merge it with what other sources give as the list.</summary>
        private Setting[] Entries()
        {
            Setting[] items = Items();
            if (items.Length == 0)
                return items;
            string path = section.Path;
            string[]? last = FindSource()?.GetChildKeys([], path).Distinct(StringComparer.OrdinalIgnoreCase).ToArray();
            if (!string.IsNullOrEmpty(section.Value) || last is [])
                throw InTwoForms();

            // A source may replace one entry, as StorageNodes__2 does. One that begins with the first entry is meant as the whole list.
            return last is null || last.Length == items.Length || !last.Contains("0", StringComparer.Ordinal) ? items : throw Refused(
                $"has {last.Length} entries in one source and more in an earlier one, which would stay in the list. Give it in one source, "
                + "or as one string in each.");
        }

        /// <summary>Finds the last source that has this setting, as a value or as a section.</summary>
        private IConfigurationProvider? FindSource()
        {
            string path = section.Path;
            return Array.FindLast(sources, source => source.TryGet(path, out _) || source.GetChildKeys([], path).Any());
        }

        // The value is left out, because it may be a secret.
        private ConfigurationException InTwoForms() => Refused("is given as one value in one source, and as an array or a section in "
            + "another, so neither replaces the other. Use the same form in all sources, or remove one.");

        private ConfigurationException EmptySecret() =>
            Refused("is empty, as after a variable that is not set. Give it its value, or leave the setting out if there is to be none.");

        private string? Value() =>
            section.GetChildren().Any() ? throw Refused("must be a single value, but has nested settings.") : section.Value;

        private ConfigurationException Refused(string what, Exception? inner = null) =>
            new(section.Key, $"{section.Path} {what} Nothing was opened or changed.", inner);
    }
}
